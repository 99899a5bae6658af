"""A program that decodes every page of the image on its standard input, and says so if the pixels end too early.

It is a process of its own, because a thread can be neither stopped nor given a limit of memory.
"""

from __future__ import annotations

import contextlib
import sys

# A picture that needs more memory than this is judged by its structure alone.
_MEMORY_BYTES_MAX = 512 << 20


def _main(name: str) -> None:
    with contextlib.suppress(ImportError, ValueError, OSError):
        import resource

        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        resource.setrlimit(resource.RLIMIT_AS, (_MEMORY_BYTES_MAX, _MEMORY_BYTES_MAX))
    from PIL import Image, ImageSequence  # type: ignore[import-not-found, unused-ignore]

    try:
        for page in ImageSequence.Iterator(Image.open(sys.stdin.buffer, formats=[name])):
            page.load()
    except (OSError, ValueError) as error:
        # Pillow has no type for this. Any other error may just mean that it does not know the encoding.
        if any(words in str(error).lower() for words in ("truncated", "not enough image data")):
            print("truncated")


if __name__ == "__main__":
    _main(sys.argv[1])
