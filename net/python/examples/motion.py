"""Labels each frame in the ordered pool `track` with how much it differs from its camera's previous one."""

from __future__ import annotations

import argparse
import io
import os
from typing import Any

import PIL.Image  # type: ignore[import-not-found, unused-ignore]
import PIL.ImageChops  # type: ignore[import-not-found, unused-ignore]
import PIL.ImageStat  # type: ignore[import-not-found, unused-ignore]
from heliograph import Heliograph, HeliographError, Image, PassOn, RejectedError


class MotionMeter:
    def __init__(self) -> None:
        #: A small grey copy of each camera's last frame.
        self._previous: dict[str | None, Any] = {}

    def __call__(self, image: Image) -> PassOn:
        if image.order_key is None:
            raise SystemExit("the pool has no order: register it with `--pool --order-by origin`")
        data = image.read()
        try:
            frame = PIL.Image.open(io.BytesIO(data)).convert("L").resize((64, 64))
        except (OSError, SyntaxError, ValueError) as error:
            raise RejectedError(f"cannot decode it: {error}") from None
        # Another worker may have had the camera meanwhile, so what this one has kept is out of date.
        previous = None if image.begins_key else self._previous[image.order_key]
        self._previous[image.order_key] = frame
        if previous is None:
            return PassOn(labels={"motion": "unknown"})
        difference = PIL.ImageStat.Stat(PIL.ImageChops.difference(frame, previous)).mean[0]
        return PassOn(labels={"motion": round(difference / 255, 3)})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--follow", action="store_true", help="wait for new images until Ctrl-C")
    options = parser.parse_args()
    nodes = os.environ.get("HELIO_URLS", "http://127.0.0.1:7480").split(",")
    helio = Heliograph(nodes, key_file=os.environ.get("HELIO_KEY"))
    helio.work("track", MotionMeter(), result_to="tracked", forever=options.follow)


if __name__ == "__main__":
    try:
        main()
    except (HeliographError, OSError, ValueError) as error:
        raise SystemExit(error) from None
    except KeyboardInterrupt:
        raise SystemExit(130) from None
