"""Calls each session operation of the client that openapi-python-client has generated, and prints the results."""

import sys
from io import BytesIO

from generated import Client
from generated.api.sessions import (
    delete_session,
    look_at_session,
    read_session,
    renew_session,
    replace_session,
    write_session,
)
from generated.types import File

client = Client(base_url=sys.argv[1], raise_on_unexpected_status=True)


def call(operation, **arguments):
    response = operation.sync_detailed("shop:a/ä", client=client, **arguments)
    is_value = isinstance(response.parsed, File)
    print(response.parsed.payload.read().hex() if is_value else response.status_code.value)


call(write_session, body=File(BytesIO(b"\x00\xff")), kask_ttl=600)
call(read_session)
call(replace_session, body=File(BytesIO(b"\xc3\x28")))
call(read_session)
call(look_at_session)
call(renew_session, kask_ttl=900)
call(delete_session)
for operation in read_session, look_at_session, renew_session:
    call(operation)
