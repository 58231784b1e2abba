"""What a test of the live service by its OpenAPI document needs to know beside it; schemathesis loads this."""

import requests
import schemathesis


# Kask stores the body byte for byte.
@schemathesis.serializer("text/plain")
def as_it_is(context, value):
    value = getattr(value, "data", value)
    return value if isinstance(value, bytes) else str(value).encode()


@schemathesis.deserializer("application/octet-stream")
def bytes_of(context, response):
    return response.content.decode("latin-1")


@schemathesis.hook
def filter_case(context, case):
    """An unknown header is no fault."""
    return "x-schemathesis-unknown-property" not in case.headers


@schemathesis.hook
def before_call(context, case, kwargs):
    """Half of the sessions that are read or renewed are there."""
    key = str((case.path_parameters or {}).get("key", ""))
    if case.method in ("GET", "HEAD", "PATCH") and key and len(key) % 2 == 0:
        requests.put(case.as_transport_kwargs()["url"], data=b"a session", timeout=10)
