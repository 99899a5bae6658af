"""Lets the pickles of 0.5.0 and older load. A pickle names each class by the file that defined it, also a private one."""

import importlib
import sys

#: The files whose classes a value of the module can hold, and where they are now.
_MOVED = {
    "_blocking": "_transport.blocking",
    "_bundle": "_transport.bundle",
    "_calls": "_sending.parcel",
    "_details": "_shared.details",
    "_door": "_transport.door",
    "_download": "_receiving.download",
    "_erasure": "_administration.erasure",
    "_errors": "_shared.errors",
    "_failback": "_transport.failback",
    "_history": "_administration.history",
    "_image": "_receiving.image",
    "_keys": "_transport.keys",
    "_liveness": "_transport.liveness",
    "_outage": "_transport.outage",
    "_outcome": "_sending.outcome",
    "_reads": "_receiving.reads",
    "_replay": "_administration.replay",
    "_runtime": "_shared.runtime",
    "_upload": "_sending.upload",
    "_wire": "_transport.wire",
}


def install() -> None:
    for former, present in _MOVED.items():
        sys.modules[f"{__package__}.{former}"] = importlib.import_module(f"{__package__}.{present}")
