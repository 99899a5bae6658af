"""Writes images as cameras do, and remembers which ones must still exist."""

import itertools
import math
import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from processes import note

# Few sizes, so that different images often agree in name and length.
SIZES = (3_000, 3_000, 3_000, 20_000, 20_000, 150_000)
CLOCK_START = 1_600_000_000


class Images:
    def __init__(self):
        self.written = {}  # The description of each image, by its bytes.
        self.given_up = set()  # Those that a person deleted, or allowed to be deleted.
        self.undone = set()  # Those that a restore took away. Another restore may bring them back.
        self.threads = ThreadPoolExecutor(32)
        self.writers = []

    def new(self, size, place):
        number = len(self.written) + 1
        # A watcher takes it for a whole JPEG.
        pixels = random.Random(number).randbytes(size - 8).replace(b"\xff", b"\0")
        image = b"\xff\xd8\xff\xda\0\x02" + pixels + b"\xff\xd9"
        self.written[image] = f"image {number} ({place}, {size} bytes)"
        note(self.written[image])
        return image

    def create(self, folder):
        """Opens the first free name. So names come back as soon as a sender has removed their files."""
        for number in itertools.count(1):
            with suppress(FileExistsError):
                return open(folder / f"IMG_{number:04}.jpg", "xb", buffering=0)

    def write(self, folder, size, has_clock=True, stall=0, preallocates=False, stall_max=math.inf):
        """Writes a new file; one that stalls is finished in the background. A watcher may remove a file that takes `stall_max`."""
        opened = time.monotonic()
        file = self.create(folder)
        image = self.new(size, file.name)
        modified = CLOCK_START + (10 * len(self.written) if has_clock else 0)
        if preallocates:
            file.truncate(size)
        file.write(image[:size // 3])

        def finish():
            time.sleep(stall)
            with file:
                file.write(image[size // 3:])
                os.utime(file.fileno(), (modified, modified))
            if time.monotonic() - opened >= stall_max:
                self.given_up.add(image)

        if stall:
            self.writers.append(self.threads.submit(finish))
        else:
            finish()

    def finish_writing(self):
        while self.writers:
            self.writers.pop().result()

    def replace(self, path):
        """Saves another image over `path`, with the same length and time."""
        self.finish_writing()
        with suppress(FileNotFoundError):
            before = path.stat()
            self.given_up.add(path.read_bytes())
            temporary = path.with_suffix(".tmp")
            temporary.write_bytes(self.new(before.st_size, path))
            os.utime(temporary, ns=(before.st_atime_ns, before.st_mtime_ns))
            temporary.replace(path)

    def missing(self, found):
        excused = self.given_up | self.undone
        return [image for image in self.written if image not in found and image not in excused]

    def among(self, contents):
        return {content for content in contents if content in self.written}
