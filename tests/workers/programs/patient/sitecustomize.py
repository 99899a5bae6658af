"""Makes the module begin at its first address, and puts its timeouts out of reach."""

import random

from heliograph import _claim, _door

random.SystemRandom.choice = lambda _, choices: choices[0]
assert _door.SILENCE_SECONDS and _claim._SILENT_SECONDS
_door.SILENCE_SECONDS = _claim._SILENT_SECONDS = 86_400
