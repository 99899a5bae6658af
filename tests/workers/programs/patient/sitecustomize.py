"""Makes the module begin at its first address, and puts its timeouts out of reach."""

import random

from heliograph._receiving import claim
from heliograph._transport import transport

random.SystemRandom.choice = lambda _, choices: choices[0]
assert transport.SILENCE_SECONDS and claim._SILENT_SECONDS
transport.SILENCE_SECONDS = claim._SILENT_SECONDS = 86_400
