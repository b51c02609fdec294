"""Counts the records without a callback that were not acked."""

from collections.abc import Callable

from ._writer import complain
from .errors import NotAckedError, Outcome, WeirError


class StalledError(NotAckedError, TimeoutError):
    """A flush has waited for the producer's timeout without an outcome. The producer keeps its records."""


class Failures:
    """Standard error hears of a failure at once. flush raises for each failure once, and close for all of them."""

    def __init__(self, path: str) -> None:
        self.used = False  # a record had no callback
        self._path = path
        self._total = self._untold = 0
        self._first: WeirError | None = None
        self._first_untold: WeirError | None = None
        self._said: WeirError | None = None

    def or_count(self, report: Callable[[Outcome], None] | None) -> Callable[[Outcome], None]:
        """Return report, or else a callback that counts a failure."""
        if report is not None:
            return report
        self.used = True
        return self._count

    def _count(self, outcome: Outcome) -> None:
        if outcome.error is not None:
            self._first = self._first or outcome.error
            self._first_untold = self._first_untold or outcome.error
            self._total += 1
            self._untold += 1
            if outcome.error is not self._said:  # records that fail together share their error
                self._said = outcome.error
                complain(f"a record without a callback has failed: {outcome.error.args[0]}")

    def stalled(self, pending: int, trouble: WeirError | None) -> StalledError:
        """Return the error of a flush that leaves pending records, which trouble holds up."""
        why = f"{self._path} has not replied" if trouble is None else trouble.args[0]
        error = StalledError(f"{pending} records have no outcome yet: {why}")
        error.count, error.__cause__ = pending, trouble
        return error

    def untold(self) -> bool:
        return self._untold > 0

    def take(self, pending: int = 0, trouble: WeirError | None = None) -> NotAckedError | None:
        """Return an error for the new failures, and for pending records that trouble holds up."""
        count, first = self._untold + pending, self._first_untold or trouble
        self._untold, self._first_untold = 0, None
        return self._error(count, first) if count else None

    def _error(self, count: int, first: WeirError | None) -> NotAckedError:
        first = first or WeirError("the program ended before the producer was closed")
        error = NotAckedError(f"{count} records were not acked by {self._path}; the first: {first.args[0]}")
        error.count, error.state, error.__cause__ = count, first.state, first
        return error

    def raise_new(self) -> None:
        error = self.take()
        if error is not None:
            raise error

    def raise_all(self) -> None:
        """Raise once for all failures. A flush that is still waiting raises for the new ones too."""
        total, self._total = self._total, 0
        if total:
            raise self._error(total, self._first)
