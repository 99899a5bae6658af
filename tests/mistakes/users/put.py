"""A user's program that uploads a folder by S3, and deletes each file that gets 200: put.py ADDRESS BUCKET FOLDER [HOST]

With HOST, only that header names the bucket, as AWS SDKs do by default. With ID:SECRET in CREDENTIALS, requests are signed.
"""

import hashlib
import hmac
import os
import sys
import time
from http.client import HTTPConnection
from pathlib import Path


def signed(target, host, body):
    """The headers of a PUT, by signature version 4."""
    if "CREDENTIALS" not in os.environ:
        return {"host": host}
    identity, secret = os.environ["CREDENTIALS"].split(":")
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    digest = hashlib.sha256(body).hexdigest()
    headers = {"host": host, "x-amz-content-sha256": digest, "x-amz-date": now}
    names = ";".join(headers)
    request = "\n".join(["PUT", target, "", *(f"{name}:{value}" for name, value in headers.items()), "", names, digest])
    scope = f"{now[:8]}/us-east-1/s3/aws4_request"
    text = "\n".join(["AWS4-HMAC-SHA256", now, scope, hashlib.sha256(request.encode()).hexdigest()])
    key = f"AWS4{secret}".encode()
    for part in [*scope.split("/"), text]:
        key = hmac.digest(key, part.encode(), "sha256")
    return {**headers, "authorization": f"AWS4-HMAC-SHA256 Credential={identity}/{scope}, SignedHeaders={names}, Signature={key.hex()}"}


address, bucket, folder, *host = sys.argv[1:]
for path in sorted(Path(folder).iterdir()):
    connection = HTTPConnection(address)
    target = f"/{path.name}" if host else f"/{bucket}/{path.name}"
    body = path.read_bytes()
    connection.request("PUT", target, body, signed(target, f"{host[0]}:{connection.port}" if host else address, body))
    status = connection.getresponse().status
    print(path, status, flush=True)
    if status == 200:
        path.unlink()
    connection.close()
