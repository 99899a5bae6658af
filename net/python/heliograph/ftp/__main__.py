"""Takes uploads from cameras by FTP, and confirms each only when the cluster has accepted it."""

from __future__ import annotations

import argparse
import getpass
import importlib.util
import logging
import sys
from pathlib import Path

from ._config import ConfigError, read_config
from ._passwords import hash_of
from ._probe import faults_of

_REMEDY = "run `pip install 'heliograph[ftp]'`, or `apt install python3-pyftpdlib python3-pil python3-openssl`"


def _main() -> None:
    parser = argparse.ArgumentParser(prog="python3 -m heliograph.ftp", description=__doc__, allow_abbrev=False)
    job = parser.add_mutually_exclusive_group(required=True)
    job.add_argument("--config", metavar="FILE", type=Path, help="serve the cameras of this file until stopped")
    job.add_argument("--hash-password", action="store_true", help="read a password, and print its hash for that file")
    parser.add_argument("--probe", action="store_true", help="exit with 0 if that file's server runs and the cluster takes its images")
    parser.add_argument("--verbose", action="store_true", help="log every command and reply")
    options = parser.parse_args()
    if options.probe and not options.config:
        parser.error("--probe needs --config")
    if options.hash_password:
        password = getpass.getpass() if sys.stdin.isatty() else sys.stdin.readline(1024).rstrip("\r\n")
        if not password:
            sys.exit("the password is empty: type one, or give it on standard input")
        print(hash_of(password))
        return

    logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s", level=logging.INFO)
    logging.getLogger("pyftpdlib").setLevel(logging.DEBUG if options.verbose else logging.WARNING)
    try:
        config = read_config(options.config)
        if options.probe:
            sys.exit("\n".join(faults_of(config)) or None)
        for module in ("pyftpdlib", "PIL", *(["OpenSSL"] if config.tls_certificate else [])):
            if importlib.util.find_spec(module) is None:
                sys.exit(f"the module {module} is missing: {_REMEDY}")
        from ._server import serve

        if not serve(config):
            sys.exit("the server has failed: start it again")
    except (ConfigError, OSError) as error:
        sys.exit(f"{options.config}: {error}")


if __name__ == "__main__":
    _main()
