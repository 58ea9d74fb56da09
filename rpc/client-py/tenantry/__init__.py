"""The client of Tenantry. It asks nodes whether a user may run an operation.

Create one Client for the process, and call its method authorize. A Decision is true if the
operation is allowed. Without an answer, a call raises Unavailable, and never returns a denial.
"""

from ._answers import Decision, Decisions, Entry, Freshness
from ._client import Client, Id
from ._errors import Error, InvalidArgument, NotFound, TokenRefused, Unavailable

__all__ = [
    "Client",
    "Decision",
    "Decisions",
    "Entry",
    "Error",
    "Freshness",
    "Id",
    "InvalidArgument",
    "NotFound",
    "TokenRefused",
    "Unavailable",
]
