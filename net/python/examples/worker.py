"""Classifies the images of the pool `detect` in batches, and sends each on to `classified` with its class."""

from __future__ import annotations

import argparse
import io
import os
from typing import Any

import PIL.Image  # type: ignore[import-not-found, unused-ignore]
import PIL.ImageOps  # type: ignore[import-not-found, unused-ignore]
import timm  # type: ignore[import-not-found, unused-ignore]
import torch  # type: ignore[import-not-found, unused-ignore]
from heliograph import Heliograph, HeliographError, Image, PassOn, RejectedError


class Classifier:
    def __init__(self, name: str) -> None:
        self._model = timm.create_model(name, pretrained=True).eval()
        self._prepare = timm.data.create_transform(**timm.data.resolve_model_data_config(self._model))
        self._classes = timm.data.ImageNetInfo(timm.data.infer_imagenet_subset(self._model))

    def __call__(self, images: list[Image]) -> dict[Image, PassOn | RejectedError]:
        """An outcome for each image. One that is no picture fails alone, and is not tried again."""
        outcomes: dict[Image, PassOn | RejectedError] = {}
        inputs = {}
        for image in images:
            data = image.read()
            try:
                inputs[image] = self._input_of(data)
            except MemoryError:  # No fault of the picture, so it is tried again.
                raise
            except Exception as error:  # Pillow raises many kinds, even SyntaxError.
                print(f"rejected {image.safe_name}: {error}", flush=True)
                outcomes[image] = RejectedError(f"cannot decode it: {error}")
        if inputs:
            with torch.inference_mode():
                scores, numbers = self._model(torch.stack(list(inputs.values()))).softmax(dim=1).max(dim=1)
            for image, score, number in zip(inputs, scores.tolist(), numbers.tolist()):
                name = self._classes.index_to_description(number).split(",")[0]
                # PassOn sends the image itself, so its bytes are not uploaded again.
                outcomes[image] = PassOn(labels={"class": name, "score": round(score, 3)})
        print(f"a batch of {len(images)}", flush=True)
        return outcomes

    def _input_of(self, data: bytes) -> Any:
        picture = PIL.ImageOps.exif_transpose(PIL.Image.open(io.BytesIO(data)))
        if picture.mode.startswith(("I", "F")):
            # Grey with more than 8 bits. Converting it to RGB would turn nearly all of it white.
            picture = picture.convert("F")
            scale = 255 / (picture.getextrema()[1] or 1)
            picture = picture.point(lambda value: value * scale)
        return self._prepare(picture.convert("RGB"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--model", default="resnet18.a1_in1k", help="an ImageNet model of timm (default: %(default)s)")
    parser.add_argument("--follow", action="store_true", help="wait for new images until Ctrl-C")
    options = parser.parse_args()
    if not timm.is_model(options.model):
        parser.error(f"timm has no model {options.model}: `timm.list_pretrained()` names them")

    nodes = os.environ.get("HELIO_URLS", "http://127.0.0.1:7480").split(",")
    helio = Heliograph(nodes, key_file=os.environ.get("HELIO_KEY"))
    classify = Classifier(options.model)
    helio.work("detect", classify, result_to="classified", batch=16, batch_wait=0.1, forever=options.follow)


if __name__ == "__main__":
    try:
        main()
    except (HeliographError, OSError, ValueError) as error:
        raise SystemExit(error) from None
    except KeyboardInterrupt:
        raise SystemExit(130) from None
