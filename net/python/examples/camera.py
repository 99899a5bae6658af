"""Sends image files to the pool `detect`, as a camera would send its frames."""

import argparse
import os
from pathlib import Path

from heliograph import Heliograph, HeliographError


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("files", nargs="+", type=Path)
    files = parser.parse_args().files
    if missing := [file for file in files if not file.is_file()]:
        parser.error(f"{missing[0]} is no file, so nothing was sent")

    nodes = os.environ.get("HELIO_URLS", "http://127.0.0.1:7480").split(",")
    helio = Heliograph(nodes, key_file=os.environ.get("HELIO_KEY"))
    # The stream has many images under way, and keeps their order. Leaving the block waits for all.
    with helio.sending() as stream:
        for file in files:
            stream.send(file, sender="camera", to="detect", labels={"line": "3"})
    print(f"accepted: {len(files)}")


if __name__ == "__main__":
    try:
        main()
    except (HeliographError, OSError, ValueError) as error:
        raise SystemExit(error) from None
    except KeyboardInterrupt:
        raise SystemExit(130) from None
