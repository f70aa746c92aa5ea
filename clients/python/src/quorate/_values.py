"""Converts between Python's values and those of the protocol."""

import json
import traceback
from datetime import datetime, timedelta
from typing import Any

from ._errors import QuorateError

Duration = float | timedelta
"""A number of seconds, or a timedelta."""

Fields = dict[str, Any]
"""The body of a request or a response, with the protocol's field names."""

BODY_BYTES_MAX = 5 * 1024 * 1024
TEXT_LENGTH_KEPT = 1_000


def to_seconds(duration: Duration) -> float:
    return duration.total_seconds() if isinstance(duration, timedelta) else duration


def to_ms(duration: Duration | None) -> int | None:
    if duration is None:
        return None
    try:
        return round(to_seconds(duration) * 1000)
    except (OverflowError, ValueError):
        raise QuorateError("INVALID", f"the duration {duration} is not finite") from None


def format_instant(instant: datetime | None) -> str | None:
    if instant is None:
        return None
    if instant.utcoffset() is None:
        raise QuorateError("INVALID", f"{instant} has no time zone", remedy="Give it a tzinfo.")
    return instant.isoformat(timespec="milliseconds")


def parse_instant(text: str | None) -> datetime | None:
    return None if text is None else datetime.fromisoformat(text)


def omit_none(**fields: object) -> Fields:
    """Leaves out the options that were not given, so that the server applies its defaults."""
    return {name: value for name, value in fields.items() if value is not None}


def encode_json(value: object) -> bytes:
    """Raises INVALID or TOO_LARGE for a value that no request can carry."""
    try:
        text = json.dumps(value, allow_nan=False, ensure_ascii=False, separators=(",", ":"))
    except (TypeError, ValueError, RecursionError) as error:
        raise QuorateError("INVALID", f"a value is not JSON data: {error}") from error
    # UTF-8 cannot hold a lone surrogate. Its backslash form is also its JSON escape.
    body = text.encode(errors="backslashreplace")
    if len(body) > BODY_BYTES_MAX:
        raise QuorateError("TOO_LARGE", f"a request has {len(body)} bytes, and the limit is 5 MiB")
    return body


def format_error(error: BaseException) -> str:
    return "".join(traceback.format_exception_only(error)).strip()[:TEXT_LENGTH_KEPT]


def format_stack(error: BaseException) -> str:
    """Returns the end of the traceback, where Python puts the innermost call."""
    return "".join(traceback.format_tb(error.__traceback__))[-TEXT_LENGTH_KEPT:]
