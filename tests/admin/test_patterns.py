"""The streams that arguments select."""

import pytest

from pubsub.admin.patterns import is_chosen

NAMES = ["KV_a", "S", "[xy]"]


@pytest.mark.parametrize(
    ("patterns", "chosen"),
    [([], NAMES), (["KV_*", "S"], NAMES[:2]), (["[RS]"], ["S"]), (["[xy]"], ["[xy]"]), (["s"], [])],
)
def test_argument_is_a_name_or_a_pattern(patterns, chosen):
    assert [name for name in NAMES if is_chosen(name, patterns)] == chosen
