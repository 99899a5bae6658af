"""Images and errors cross to other processes, and tokens do not. One that cannot be unpickled would hang a `multiprocessing.Pool`."""

import contextlib
import multiprocessing
import pickle
import shutil
from functools import partial
from pathlib import Path

import pytest
from harness.cluster import token_of
from heliograph import Heliograph, HeliographError, Image, MissingError, RejectedError, Replay, SpoolFullError, SupersededError

ERRORS = [
    HeliographError(404, "no such receiver"),
    SupersededError(409, "a newer one"),
    SpoolFullError(507, "full"),
    MissingError(Replay(found=2, missing=[1])),
    RejectedError("no picture"),
]


@pytest.mark.parametrize("error", ERRORS, ids=lambda error: type(error).__name__)
def test_error_is_the_same_after_pickling(error):
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))


def read_in_new_process(image, initializer=None):
    with multiprocessing.get_context("spawn").Pool(1, initializer) as pool:
        return pool.apply_async(Image.read, [image]).get(60)


@pytest.mark.parametrize("client", ["blocking"])
def test_no_pickle_has_a_token(context):
    tokens = [token_of(Path(context.cluster.key_file)), context.cluster.admin_token]
    pickles = []
    for helio in context.helio, context.admin:
        receipt = helio.send(b"picture", sender="camera", to=context.name)
        with pytest.raises(HeliographError) as refusal:
            helio.send(b"picture", sender="camera", to="nobody")
        [image] = helio.waiting(context.name)
        used = pickle.loads(pickle.dumps(image))
        assert used.read() == b"picture"
        pickles.extend(map(pickle.dumps, [receipt, refusal.value, image, used, list(helio.find(context.name)), helio.where(receipt)]))
        with contextlib.suppress(TypeError):
            pickles.append(pickle.dumps(helio))
        helio.receive(context.name, lambda image: pickles.append(pickle.dumps(image)), forever=False)
        helio.work(context.pool(b"picture"), lambda images: pickles.append(pickle.dumps(images)), batch=2, forever=False)
    assert not [token for token in tokens for data in pickles if token.encode() in data or bytes.fromhex(token) in data]


@pytest.mark.parametrize("client", ["blocking"])
def test_pickled_image_is_read_with_the_key_file(context):
    data = context.send()
    key_file = Path(shutil.copy(context.cluster.key_file, context.folder))
    [image] = Heliograph(context.cluster.addresses, key_file=key_file).waiting(context.name)
    assert read_in_new_process(image) == data
    key_file.unlink()
    assert pickle.loads(pickle.dumps(image)).read() == data
    with pytest.raises(RuntimeError, match=f"make {key_file} readable"):
        read_in_new_process(image)


@pytest.mark.parametrize("client", ["blocking"])
def test_pickled_image_is_read_with_the_token_of_another_client(context):
    data = context.send()
    [image] = context.admin.waiting(context.name)
    assert read_in_new_process(image, partial(Heliograph, token=context.cluster.admin_token)) == data
    # Its key file has another token, with other rights.
    with pytest.raises(RuntimeError, match="make a client with the same key"):
        read_in_new_process(image)


@pytest.mark.parametrize("client", ["blocking"])
def test_pickled_image_is_read_during_and_after_its_function(context):
    def handle(image):
        pickles.append(pickle.dumps(image))
        assert pickle.loads(pickles[-1]).read() == data

    data, pickles = context.send(), []
    assert context.helio.receive(context.name, handle, forever=False) == context.helio.work(context.pool(data), handle, forever=False) == 1
    assert [pickle.loads(copy).read() for copy in pickles] == [data] * 2
