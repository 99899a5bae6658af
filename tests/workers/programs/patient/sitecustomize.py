"""Makes the module begin at its first address, and puts its timeouts out of reach."""

import random

from heliograph._receiving import claim
from heliograph._transport import door

random.SystemRandom.choice = lambda _, choices: choices[0]
assert door.SILENCE_SECONDS and claim._SILENT_SECONDS
door.SILENCE_SECONDS = claim._SILENT_SECONDS = 86_400
