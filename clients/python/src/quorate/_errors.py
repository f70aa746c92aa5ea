"""The two exceptions of a call: an error, and a refusal."""

from typing import Any, Literal

Outcome = Literal["definite", "indefinite"]
RetryAdvice = Literal["never", "now", "backoff"]


class QuorateError(Exception):
    """A call has failed.

    `outcome` is "definite" if the call certainly had no effect, and "indefinite" if it may have
    had one. `code` is one of Quorate's error codes, such as "INVALID" or "UNAVAILABLE".
    """

    def __init__(
        self,
        code: str,
        detail: str,
        outcome: Outcome = "definite",
        retry: RetryAdvice = "never",
        remedy: str = "",
    ) -> None:
        super().__init__(code, detail)
        self.code = code
        self.detail = detail
        self.outcome = outcome
        self.retry = retry
        self.remedy = remedy

    def __str__(self) -> str:
        return f"{self.code} ({self.outcome}): {self.detail}. {self.remedy}".rstrip()


class Refused(Exception):
    """The server has answered with `ok: false`, for example because a lock is held.

    Programs compare `reason`. `why` is for people, and `details` has the whole result.
    """

    def __init__(self, details: dict[str, Any]) -> None:
        super().__init__(details)
        self.reason: str = details["reason"]
        self.why: str = details["why"]
        self.details = details

    def __str__(self) -> str:
        return f"{self.reason}: {self.why}"


def require_ok(result: dict[str, Any]) -> dict[str, Any]:
    """Returns the result of a method, or raises its refusal."""
    if not result["ok"]:
        raise Refused(result)
    return result


def is_temporary(error: QuorateError) -> bool:
    """Reports whether another attempt may succeed."""
    return error.retry != "never"


def is_bad_value(error: QuorateError) -> bool:
    """Reports whether a value in the request caused the error."""
    return error.code in ("INVALID", "TOO_LARGE")
