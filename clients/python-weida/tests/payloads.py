"""The payloads and digests of weida/interop/server_test.go."""

import functools

_FNV_START = 0xCBF29CE484222325


def payload(n):
    if n <= 256:
        return bytes(range(n))
    rows = [bytes(i ^ mask for i in range(256)) for mask in range(256)]
    return b"".join(rows[(row ^ row >> 8) & 255] for row in range(n // 256 + 1))[:n]


def digest(data):
    fnv = functools.reduce(lambda h, byte: (h ^ byte) * 0x100000001B3 & (1 << 64) - 1, data, _FNV_START)
    return b"%d %016x" % (len(data), fnv)


def parts(data, size=100_000):
    return (data[start : start + size] for start in range(0, len(data), size))
