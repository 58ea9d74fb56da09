"""The errors that callers see. None of them is a denial."""


class Error(Exception):
    """A call has failed. `reason` is a stable word for programs, such as "unknown_kind"."""

    def __init__(self, message: str, reason: str = "") -> None:
        super().__init__(message)
        self.reason = reason


class Unavailable(Error):
    """There is no answer now, or only a stale yes. Answer 503, and not 403."""


class InvalidArgument(Error, ValueError):
    """An ID, an option, or a setting is invalid. The message begins with its name."""

    def __init__(self, message: str, reason: str = "invalid_argument") -> None:
        super().__init__(message, reason)


class TokenRefused(Error):
    """The application's token is missing or wrong, or does not cover the tenant."""


class NotFound(Error):
    """The origin has no such item."""
