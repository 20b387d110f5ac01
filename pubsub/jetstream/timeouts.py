"""The timeouts of an API request. All follow from the time for which its client waits."""

__all__ = [
    "CLIENT_TIMEOUT",
    "GRACE",
    "INTEREST_TIMEOUT",
    "ORIGINAL_TIMEOUT",
    "REQUEST_TIMEOUT",
    "TRANSIT",
]

#: Seconds after which a server gives up on a request. Its client may have done so by then.
REQUEST_TIMEOUT = 4.5
#: The time that is allowed for one way between two servers, or to the client.
TRANSIT = REQUEST_TIMEOUT / 9
#: Client libraries wait five seconds.
CLIENT_TIMEOUT = REQUEST_TIMEOUT + TRANSIT
#: The time for which begun work may go on in a burst. A longer one means a frozen disk.
GRACE = 12 * CLIENT_TIMEOUT
#: A forwarded request waits so long for its original. None comes if the account was unknown here.
ORIGINAL_TIMEOUT = TRANSIT / 2
#: It waits so long in all if its answer would be lost: under load, the account's route can lag.
INTEREST_TIMEOUT = 4 * TRANSIT
