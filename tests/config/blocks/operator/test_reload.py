"""Which changes of operators a reload may make."""

from __future__ import annotations

import time

import pytest

from pubsub.config.blocks.operator.reload import check_operators, check_times
from pubsub.config.options import Options
from pubsub.errors import InvalidOption, ReloadRefused
from tests.support.credentials.minted import ACCOUNT, OPERATOR, OTHER_ACCOUNT, jwt, key

OLD = jwt("operator", system_account=ACCOUNT)
EXPIRED = jwt("operator", system_account=ACCOUNT, claims={"exp": 5})


def check(old: str, *new: str) -> None:
    check_operators(Options(operator=(old,)), Options(operator=new))


def test_renewed_jwt_of_the_same_operator_is_accepted() -> None:
    check(OLD, OLD)
    renewed = jwt("operator", system_account=ACCOUNT, claims={"exp": int(time.time()) + 1000})
    check(OLD, renewed)
    check(EXPIRED, renewed)
    # an operator that has expired does not prevent other changes
    check(EXPIRED, EXPIRED)


def test_other_operators_need_a_restart() -> None:
    other = key(14 << 3, 9)
    subject = {"sub": other.public_key.decode()}
    for new in ((), (OLD, OLD), (jwt("operator", signer=other, claims=subject),), ("x",)):
        with pytest.raises(ReloadRefused, match="not supported for TrustedOperators: ") as caught:
            check(OLD, *new)
        assert "eyJ" not in str(caught.value)


def test_other_system_account_needs_a_restart() -> None:
    with pytest.raises(ReloadRefused, match="system_account changed for operator O"):
        check(OLD, jwt("operator", system_account=OTHER_ACCOUNT))


def test_renewed_jwt_must_be_signed_by_the_operator_itself() -> None:
    """A signing key could otherwise extend its own validity."""
    with pytest.raises(ReloadRefused, match="must be self-signed"):
        check(OLD, jwt("operator", system_account=ACCOUNT, signer=key(14 << 3, 9)))


def test_expired_or_future_jwt_is_refused() -> None:
    future = jwt("operator", system_account=ACCOUNT, claims={"nbf": int(time.time()) + 1000})
    for token, problem in ((EXPIRED, "claim is expired"), (future, "claim is not yet valid")):
        text = f"operator {OPERATOR} is not valid: {problem}"
        with pytest.raises(InvalidOption, match=text) as caught:
            check(OLD, token)
        assert caught.value.path == ("operator",)
        with pytest.raises(InvalidOption, match=text):
            check_times((token,))
        check_times((token,), (token,))
    check_times((OLD,))
    with pytest.raises(InvalidOption, match="error parsing operator JWT"):
        check_times(("x",))
