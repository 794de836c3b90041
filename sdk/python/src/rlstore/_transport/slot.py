"""Computes a key's slot in the same way as the nodes."""

import struct

SLOTS = 4096

_MASK = (1 << 64) - 1
_PRIME1, _PRIME2, _PRIME3 = 11400714785074694791, 14029467366897019727, 1609587929392839161
_PRIME4, _PRIME5 = 9650029242287828579, 2870177450012600261


def slot(key: str) -> int:
    """Only the text in a key's first {…} counts, if there is any."""
    tag, closing, _ = key.partition("{")[2].partition("}")
    return _xxhash64((tag if tag and closing else key).encode()) % SLOTS


def _xxhash64(data: bytes) -> int:
    """Follows https://github.com/Cyan4973/xxHash/blob/dev/doc/xxhash_spec.md, with seed 0."""
    stripes_end, words_end = len(data) // 32 * 32, len(data) // 8 * 8
    h = _PRIME5
    if stripes_end:
        lanes = [_PRIME1 + _PRIME2, _PRIME2, 0, -_PRIME1]
        for stripe in struct.iter_unpack("<4Q", data[:stripes_end]):
            lanes = list(map(_round, lanes, stripe, strict=True))
        h = sum(map(_rotate, lanes, (1, 7, 12, 18), strict=True))
        for lane in lanes:
            h = (h ^ _round(0, lane)) * _PRIME1 + _PRIME4
    h += len(data)
    for (word,) in struct.iter_unpack("<Q", data[stripes_end:words_end]):
        h = _rotate(h ^ _round(0, word), 27) * _PRIME1 + _PRIME4
    rest = data[words_end:]
    if len(rest) >= 4:
        h = _rotate(h ^ int.from_bytes(rest[:4], "little") * _PRIME1, 23) * _PRIME2 + _PRIME3
        rest = rest[4:]
    for byte in rest:
        h = _rotate(h ^ byte * _PRIME5, 11) * _PRIME1
    h &= _MASK
    h = (h ^ h >> 33) * _PRIME2 & _MASK
    h = (h ^ h >> 29) * _PRIME3 & _MASK
    return h ^ h >> 32


def _round(lane: int, word: int) -> int:
    return _rotate(lane + word * _PRIME2, 31) * _PRIME1 & _MASK


def _rotate(value: int, bits: int) -> int:
    value &= _MASK
    return (value << bits | value >> (64 - bits)) & _MASK
