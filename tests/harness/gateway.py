"""Requests to a member's JSON gateway, which cost no process. post(), put() and get() return None if they fail."""

import base64
import contextlib
import http.client
import json
import urllib.request

from harness import tap


def post(member, path, **fields):
    body = json.dumps(fields, default=lambda data: base64.b64encode(data).decode()).encode()
    try:
        with urllib.request.urlopen("%s/v3/%s" % (member.url, path), body, 60 * tap.SLOW) as response:
            return {"header": {}, **json.load(response)}
    except OSError:
        return None


def put(member, key, value):
    return post(member, "kv/put", key=key.encode(), value=value)


def get(member, key, **options):
    """A missing key has the empty value."""
    response = post(member, "kv/range", key=key.encode(), **options)
    return response and base64.b64decode(response.get("kvs", [{}])[0].get("value", ""))


def flood(member, writes, lease=0):
    """Writes keys that begin with /zz."""
    body = json.dumps({"success": [{"request_put": {"key": "L3p6%04d" % n, "lease": str(lease)}} for n in range(100)]})
    with contextlib.closing(http.client.HTTPConnection(member.endpoint)) as connection:
        for _ in range(writes // 100):
            connection.request("POST", "/v3/kv/txn", body)
            tap.expect(json.load(connection.getresponse())["succeeded"], "a transaction failed")
