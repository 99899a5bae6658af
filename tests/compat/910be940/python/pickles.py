"""Images, receipts and errors can be pickled, as for a process pool."""

import pickle
import sys

from heliograph import Heliograph, HeliographError

helio = Heliograph(sys.argv[1], key_file="../program.pem")
helio.register("pickles")
receipt = helio.send(b"one", sender="python", to="pickles")
assert pickle.loads(pickle.dumps(receipt)).image == receipt.image
(image,) = helio.waiting("pickles")
assert pickle.loads(pickle.dumps(image)).read() == b"one"
try:
    helio.send(b"two", sender="python", to="nobody")
except HeliographError as error:
    assert pickle.loads(pickle.dumps(error)).status == 404
else:
    raise AssertionError("an unknown receiver got an image")
