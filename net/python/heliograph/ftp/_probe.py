"""Asks a running server whether it takes uploads and gets them to the cluster."""

from __future__ import annotations

import ftplib
import re
import time

from ._config import Config
from ._metrics import PREFIX, WRITE_AGAIN_SECONDS

_GREETING_SECONDS = 5.0
_LOOPBACK = {"0.0.0.0": "127.0.0.1", "::": "::1"}
_FAULTS = {
    "held_up": "the cluster takes no images of {}: the server's log says why",
    "spool_refused_files": "the cluster has refused confirmed images of {}: see `python3 -m heliograph.spool`",
}


def faults_of(config: Config) -> list[str]:
    host, port = config.listen
    try:
        with ftplib.FTP() as session:
            session.connect(_LOOPBACK.get(host, host), port, _GREETING_SECONDS)
    except ftplib.all_errors as error:
        return [f"the server does not answer at {host}:{port}: {error}"]
    if time.time() - config.metrics_file.stat().st_mtime > 4 * WRITE_AGAIN_SECONDS:
        return [f"the server no longer writes {config.metrics_file}: its log says why"]
    text = config.metrics_file.read_text()
    found = {name: re.findall(f'^{PREFIX}{name}{{.*camera="(.*)"}} [1-9]', text, re.MULTILINE) for name in _FAULTS}
    return [_FAULTS[name].format(", ".join(cameras)) for name, cameras in found.items() if cameras]
