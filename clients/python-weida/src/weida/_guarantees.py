"""Guarantee sets (docs/weida/protocol.md, "Guarantees").

A set maps dimensions to levels, and omits those at their default.
"""

from ._cbor import Reader, Violation

Guarantees = dict[int, int]

_DELIVERY, _ACK, _DURABILITY, _REPLICAS, _ORDERING, _DEDUP, _WINDOW, _BACKPRESSURE, _NAMING, _ISOLATED = range(10)
_HIGHEST = (2, 5, 1, 1 << 64, 4, 2, 1 << 64, 4, 1, 1)
_DEFAULT = (0, 1, -1, -1, 0, 0, -1, 0, 0, 0)  # -1 stands for unstated
_STORED, _REPLICATED, _REASSEMBLE, _BOUNDED, _COALESCE = 3, 4, 2, 1, 4
IN_ORDER: Guarantees = {_ORDERING: _REASSEMBLE}


def is_numbered(g: Guarantees) -> bool:
    """Reports whether one-way transfers have sequence numbers."""
    return _ORDERING in g


def _levels(g: Guarantees) -> list[int]:
    return [g.get(dimension, default) for dimension, default in enumerate(_DEFAULT)]


def read(r: Reader) -> Guarantees:
    g: Guarantees = {}
    for dimension in r.keys("ValueType"):
        if dimension >= len(_DEFAULT):
            r.skip()
        elif (level := r.uint(_HIGHEST[dimension])) != _DEFAULT[dimension]:
            g[dimension] = level
    at = _levels(g)
    if (
        (_DURABILITY in g and at[_ACK] not in (_STORED, _REPLICATED))
        or (_REPLICAS in g and (at[_ACK] != _REPLICATED or at[_REPLICAS] < 2))
        or (_WINDOW in g) != (at[_DEDUP] == _BOUNDED)
        or (at[_BACKPRESSURE] == _COALESCE and at[_ORDERING] == _REASSEMBLE)
    ):
        raise Violation("Guarantees")
    return g


def meets(offered: Guarantees, required: Guarantees) -> bool:
    have, want = _levels(offered), _levels(required)
    if have[_DEDUP] > want[_DEDUP]:
        have[_WINDOW] = want[_WINDOW]
    return all(have[d] == want[d] if d in (_BACKPRESSURE, _NAMING) else have[d] >= want[d] for d in range(len(have)))


def weaker(ours: Guarantees, theirs: Guarantees) -> Guarantees | None:
    """Returns the weaker level of each dimension, or None if they differ in one that must be equal."""
    a, b = _levels(ours), _levels(theirs)
    at = list(map(min, a, b, strict=True))
    equal = [_BACKPRESSURE, _NAMING]
    for dimension, applies_from in ((_DURABILITY, _STORED), (_REPLICAS, _REPLICATED)):
        if at[_ACK] >= applies_from:
            equal.append(dimension)
        else:
            at[dimension] = -1
    if any(a[d] != b[d] for d in equal):
        return None
    at[_WINDOW] = min(w for w in (a[_WINDOW], b[_WINDOW]) if w >= 0) if at[_DEDUP] == _BOUNDED else -1
    return {d: level for d, level in enumerate(at) if level != _DEFAULT[d]}
