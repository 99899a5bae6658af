"""The scenarios that every client must pass. They are written once, in tests/clients at the top of the repository."""

# ruff: noqa: F403
from clients.ahead import *
from clients.history import *
from clients.outputs import *
from clients.receiving import *
from clients.sending import *
from clients.working import *
