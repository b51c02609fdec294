"""The errors. Each says whether the operation may have had an effect."""


class WeidaError(Exception):
    """The base of this package's errors."""


class ConnectError(WeidaError):
    """No connection could take the message. Nothing was sent."""


class UntrustedError(ConnectError):
    """The peer's key, fingerprint, is not trusted. Nothing was sent."""

    def __init__(self, message: str, fingerprint: str) -> None:
        super().__init__(message, fingerprint)
        self.fingerprint = fingerprint

    def __str__(self) -> str:
        return str(self.args[0])


class ClosedError(WeidaError):
    """The endpoint is closed. Nothing was sent."""


class RefusedError(WeidaError):
    """The peer declined, so the operation had no effect."""


class UnknownOutcomeError(WeidaError):
    """The message was sent, and may or may not have had an effect."""


class IncompleteError(UnknownOutcomeError):
    """A message that was being read will not arrive whole: its sender gave up, or the connection ended."""


class ReplyError(WeidaError):
    """An error of the application, which a handler raises and its requester gets.

    code is 64 or more. A handler may also raise code 2, which the requester gets as RefusedError, or
    5, which it gets as UnknownOutcomeError. Only the first 1024 bytes of message are sent.
    """

    def __init__(self, code: int, message: str = "") -> None:
        if code not in (2, 5) and not 64 <= code < 1 << 64:
            raise ValueError(f"the code is {code}; it must be 2, 5, or 64 or more")
        super().__init__(code, message)
        self.code = code
        self.message = message

    def __str__(self) -> str:
        return explain(f"error {self.code}", self.message)


def explain(what: str, reason: str | None) -> str:
    """Appends a peer's text to what, with control characters escaped."""
    if not reason:
        return what
    return what + ": " + "".join(c if c.isprintable() else ascii(c)[1:-1] for c in reason)
