"""The rules for changing ``operator`` and ``resolver`` by a reload.

A reload can renew the JWT of an operator, for example before it expires. The operators themselves
cannot change: accounts and their clients depend on them. (nats-server:
``validateTrustedOperatorsReload``, ``validateAccountResolverReload``, since 2.15.4.)
"""

from __future__ import annotations

import time

from pubsub.config.options import Options
from pubsub.errors import CredentialsError, InvalidOption, ReloadRefused
from pubsub.values.places import concerning

__all__ = ["check_operators", "check_times"]


def check_times(operators: tuple[str, ...], known: tuple[str, ...] = ()) -> None:
    """Check that the JWTs of operators are valid now.

    :param known: JWTs that the server uses already. They may have expired, so that everything else
        can still be reloaded.
    :raises InvalidOption: one of them is not.
    """
    if not operators:
        return
    # only a server with operators reads JWTs
    from pubsub.credentials.claims import time_problem
    from pubsub.credentials.jwt import decode_operator

    for token in operators:
        if token in known:
            continue
        with concerning("operator"):
            try:
                operator = decode_operator(token)
            except CredentialsError as error:
                raise InvalidOption(f"error parsing operator JWT: {error}") from None
            problem = time_problem(operator, time.time())
            if problem:
                raise InvalidOption(f"operator {operator.subject} is not valid: {problem}")


def check_operators(old: Options, new: Options) -> None:
    """Return if all changes are allowed while the server runs.

    :raises ReloadRefused: the operators or their system account changed.
    :raises InvalidOption: a new JWT is not valid now.
    """
    if old.operator == new.operator:
        return
    from pubsub.credentials.jwt import decode_operator

    try:
        before, after = (
            {each.subject: each for each in map(decode_operator, options.operator)}
            for options in (old, new)
        )
    except CredentialsError as error:  # an embedding program can pass anything
        raise _refused(str(error)) from None
    if before.keys() != after.keys() or len(old.operator) != len(new.operator):
        raise _refused("adding or removing an operator requires a restart")
    for subject, operator in after.items():
        if operator.system_account != before[subject].system_account:
            raise _refused(f"system_account changed for operator {subject}")
        if operator != before[subject] and operator.issuer != subject:
            raise _refused(f"updated operator {subject} must be self-signed")
    check_times(new.operator, old.operator)


def _refused(reason: str) -> ReloadRefused:
    text = f"config reload not supported for TrustedOperators: {reason}"
    return ReloadRefused("TrustedOperators", "", "", text)
