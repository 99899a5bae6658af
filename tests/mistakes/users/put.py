"""A user's program that uploads a folder by S3, and deletes each file that gets 200: put.py ADDRESS BUCKET FOLDER [HOST]

With HOST, only that header names the bucket, as AWS SDKs do by default.
"""

import sys
from http.client import HTTPConnection
from pathlib import Path

address, bucket, folder, *host = sys.argv[1:]
for path in sorted(Path(folder).iterdir()):
    connection = HTTPConnection(address)
    if host:
        connection.request("PUT", f"/{path.name}", path.read_bytes(), {"Host": f"{host[0]}:{connection.port}"})
    else:
        connection.request("PUT", f"/{bucket}/{path.name}", path.read_bytes())
    status = connection.getresponse().status
    print(path, status, flush=True)
    if status == 200:
        path.unlink()
    connection.close()
