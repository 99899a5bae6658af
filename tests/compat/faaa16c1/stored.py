"""Reads the spool that faaa16c1 left in stored/make, and sends its refused frame: stored.py ADDRESS, in an empty folder."""

import subprocess
import sys
from pathlib import Path

from heliograph import Heliograph, spool

subprocess.run(["tar", "--extract", "--gzip", "--no-same-owner", "--file", Path(__file__).with_name("stored") / "files.tar.gz"], check=True)
(refused,) = spool.refused("spool")
assert (spool.waiting("spool"), refused.read(), refused.may_have_arrived) == (0, b"frame", False)

helio = Heliograph(sys.argv[1], key_file="../program.pem")
helio.register("py-unknown")
refused.resend()
with helio.sending(spool="spool"):
    pass
assert [(image.sender, image.name, image.read()) for image in helio.waiting("py-unknown")] == [("py-door", "frame.jpg", b"frame")]
