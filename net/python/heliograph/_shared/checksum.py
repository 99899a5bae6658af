"""CRC-64/NVME, the checksum of whole images.

`awscrt` computes it with the processor's instructions, and lets other threads run meanwhile. Without that package, Python's
large integers do the work: a loop over single bytes would be ten times slower.
"""

from __future__ import annotations

from .runtime import LIGHT_BYTES_MAX

#: As in every value here, the lowest bit is the coefficient of the highest power.
_POLYNOMIAL = 0x9A6C9329AC4BC9B5
_ONES = (1 << 64) - 1
#: `awscrt` needs a tenth of a millisecond for these.
_QUICK_BYTES_MAX = 1 << 20


def _table_entry(value: int) -> int:
    for _ in range(8):
        value = value >> 1 ^ (_POLYNOMIAL if value & 1 else 0)
    return value


_TABLE = [_table_entry(byte) for byte in range(256)]


def _divide(register: int, data: bytes) -> int:
    for byte in data:
        register = _TABLE[register & 0xFF ^ byte] ^ register >> 8
    return register


def _shifts(step: int) -> list[int]:
    """The left shifts whose sum multiplies by x^(8 * step), and makes a value 8 bytes longer."""
    power = _divide(1 << 63, bytes(step))
    return [bit + 1 for bit in range(64) if power >> bit & 1]


#: Any steps would do. These need few shifts.
_FOLDS = [(step, _shifts(step)) for step in (35367, 934, 91)]


def _fold(data: bytes, step: int, shifts: list[int]) -> bytes:
    """Fewer bytes that leave the same remainder: Horner's rule, with digits of `step` bytes."""
    first = len(data) % step
    value, grown = int.from_bytes(data[:first], "little") << 8 * (step - first), 0
    for start in range(first, len(data), step):
        grown += 8
        total = int.from_bytes(data[start : start + step], "little") << 8 * grown
        for shift in shifts:
            total ^= value << shift
        value = total
    return value.to_bytes(step + grown, "little")


def portable_crc64(data: bytes, before: int = 0) -> int:
    """The checksum of `data`, after bytes whose checksum is `before`."""
    register = before ^ _ONES
    if len(data) >= 8:
        register, data = 0, (int.from_bytes(data[:8], "little") ^ register).to_bytes(8, "little") + data[8:]
        for step, shifts in _FOLDS:
            if len(data) > 2 * step:
                data = _fold(data, step, shifts)
    return _divide(register, data) ^ _ONES


try:
    from awscrt.checksums import crc64nvme as _fastest  # type: ignore[import-untyped, import-not-found, unused-ignore]
except ImportError:
    _fastest = portable_crc64


def is_quick(length: int) -> bool:
    """Whether so many bytes are checked sooner than another thread wakes."""
    return length <= (LIGHT_BYTES_MAX if _fastest is portable_crc64 else _QUICK_BYTES_MAX)


def crc64(data: bytes, before: int = 0) -> int:
    """The checksum of `data`, after bytes whose checksum is `before`."""
    return int(_fastest(data, before))
