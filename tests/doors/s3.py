"""boto3, aws, rclone, mc, s3cmd and the AWS SDK for JavaScript use the S3 gateways of three nodes with keys, over HTTPS and through haproxy.

s3.py HELIO [PART ...]    with the Python that has boto3 and awscrt; the other tools must be beside it, the SDK in the
                          node_modules of its prefix, and node and haproxy on PATH

The shape gives cores, drives and history. Signatures need keys, and the balancer and the kills need three nodes.
"""

import base64
import configparser
import hashlib
import hmac
import http.client
import io
import json
import os
import random
import re
import shutil
import socket
import subprocess
import sys
import time
import zlib
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

import boto3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from s3_model import Coverage
from urllib3 import encode_multipart_formdata

sys.path.append(str(Path(__file__).resolve().parents[1]))
import shape  # noqa: E402
from harness import checks  # noqa: E402
from harness.cluster import Cluster, token_of  # noqa: E402
from harness.process import Process  # noqa: E402

SHAPE = shape.chosen()
HELIO = str(Path(sys.argv[1]).resolve())
HERE = Path(__file__).resolve().parent
IMAGES = Path(__file__).parents[2] / "tools/images"
NET = f"127.{random.randrange(2, 252)}.{random.randrange(2, 252)}"
PROXY, DIRECT, KEYLESS = f"http://{NET}.4:9000", f"https://{NET}.1:9000", f"http://{NET}.5:9000"
NAMES = ["Größe + 100%.jpg", "東京/写真 1.jpg", "Москва/а&б=в?.jpg", "القاهرة/صورة.jpg", "दिल्ली/🐈 #1.jpg", "a'b\"<c>;~.jpg"]
MEGABYTE = 1_000_000
FLAGS = "--http=off --s3={host}:9000 --s3-secret=heliograph-keys/s3.secret --s3-domains=s3.test --upload-idle-seconds=15 --http-memory-bytes=32M"
until = partial(checks.until, every=0.05)


def run(*command, **more) -> str:
    ended = subprocess.run([str(part) for part in command], capture_output=True, text=True, timeout=4 * checks.TIMEOUT, **more)
    assert ended.returncode == 0, f"{command}: {ended.returncode}\n{ended.stdout[-2000:]}{ended.stderr[-2000:]}"
    return ended.stdout


def helio(*arguments) -> str:
    return run(HELIO, *arguments)


def spawn(name: str, *command, **more) -> Process:
    process = Process(command, Path(f"{name}.log"), start_new_session=False, **more)
    running.callback(process.kill)
    return process


def await_ready(endpoint: str) -> None:
    until(f"{endpoint} is ready", lambda: plain("GET", f"{endpoint}/readyz").status == 200, despite=OSError)


def make_key(name: str, *rights) -> tuple:
    helio("keys", "client", name, "--s3", *rights)
    parsed = configparser.ConfigParser()
    parsed.read(f"{name}.s3")
    return parsed["default"]["aws_access_key_id"], parsed["default"]["aws_secret_access_key"]


def client(endpoint: str, key: tuple, **config):
    config = Config(**config) if config else None
    return boto3.client("s3", endpoint_url=endpoint, aws_access_key_id=key[0], aws_secret_access_key=key[1], config=config)


def settings(endpoint: str, key: tuple) -> dict:
    """Only the address of the gateway, and the credentials."""
    scheme, host = endpoint.split("://")
    rclone = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": endpoint, "ACCESS_KEY_ID": key[0], "SECRET_ACCESS_KEY": key[1]}
    own = {f"RCLONE_CONFIG_GATEWAY_{name}": value for name, value in rclone.items()}
    own |= {"AWS_ACCESS_KEY_ID": key[0], "AWS_SECRET_ACCESS_KEY": key[1], "AWS_ENDPOINT_URL": endpoint}
    return os.environ | own | {"MC_HOST_gateway": f"{scheme}://{key[0]}:{key[1]}@{host}"}


def tool(endpoint: str, key: tuple, *command) -> str:
    environment = settings(endpoint, key)
    if command[0] == "rclone":
        del environment["AWS_CA_BUNDLE"]  # It cannot use that together with its own transport.
    return run(*command, env=environment)


def tree(folder) -> dict:
    files = [path for path in Path(folder).rglob("*") if path.is_file() and not path.name.startswith(".heliograph")]
    return {str(path.relative_to(folder)): hashlib.sha256(path.read_bytes()).hexdigest() for path in files}


def waiting(bucket: str) -> int:
    return json.loads(helio("list", bucket, "--json"))["images"]


def refused(code: str, call, *arguments, **more) -> None:
    try:
        call(*arguments, **more)
    except ClientError as error:
        assert error.response["Error"]["Code"] == code, error.response
    else:
        raise AssertionError(f"{call.__name__}({more}) was not refused with {code}")


def plain(method: str, url: str, body=None, headers=None):
    parts = urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc, timeout=checks.TIMEOUT)
    connection.request(method, parts.path + "?" * bool(parts.query) + parts.query, body, headers or {})
    answer = connection.getresponse()
    answer.body = answer.read()
    answer.code = (re.findall(rb"<Code>(\w+)", answer.body) or [b""])[0].decode()
    connection.close()
    return answer


def tools() -> None:
    """Each tool uploads the tree by each way, and `helio inbox` gives it back."""
    shutil.copytree(IMAGES, "tree/photos")
    Path("tree/large.tif").write_bytes(os.urandom(60 * MEGABYTE))
    for name in NAMES:
        Path("tree", name).parent.mkdir(exist_ok=True)
        Path("tree", name).write_text(name)
    expected = tree("tree")
    for endpoint in (PROXY, DIRECT):
        for name in ("boto3", "aws", "rclone", "mc"):
            bucket = f"{name}-{endpoint.split(':')[0]}"
            if name == "boto3":
                gateway = client(endpoint, user)
                gateway.create_bucket(Bucket=bucket)
                for path in expected:
                    gateway.upload_file(f"tree/{path}", bucket, path)
                gateway.download_file(bucket, "large.tif", "large.tif")
                assert Path("large.tif").read_bytes() == Path("tree/large.tif").read_bytes()
                assert [found["Key"] for found in gateway.list_objects_v2(Bucket=bucket)["Contents"]] == sorted(expected)
            elif name == "aws":
                tool(endpoint, user, "aws", "s3", "mb", f"s3://{bucket}")
                tool(endpoint, user, "aws", "s3", "cp", "--recursive", "tree", f"s3://{bucket}")
            elif name == "rclone":
                tool(endpoint, user, "rclone", "copy", "--retries", "1", "tree", f"gateway:{bucket}")
                # By default it sends parts only from 200 MiB on.
                tool(endpoint, user, "rclone", "copyto", "--retries", "1", "--s3-upload-cutoff", "5M", "tree/large.tif", "gateway:parts/" + bucket)
            else:
                tool(endpoint, user, "mc", "mb", f"gateway/{bucket}")
                tool(endpoint, user, "mc", "cp", "--recursive", "tree/", f"gateway/{bucket}")
                assert tool(endpoint, user, "mc", "cat", f"gateway/{bucket}/{NAMES[1]}") == NAMES[1]
            if (name, endpoint) in (("mc", PROXY), ("rclone", DIRECT)):
                tool(endpoint, user, "rclone", "move", "--retries", "1", f"gateway:{bucket}", "out")
            else:
                helio("inbox", bucket, "--keep-paths", "--out", "out")
            assert tree("out") == expected and waiting(bucket) == 0, bucket
            if name == "rclone":
                assert os.stat(f"out/{NAMES[0]}").st_mtime_ns == os.stat(f"tree/{NAMES[0]}").st_mtime_ns
            shutil.rmtree("out")
    helio("inbox", "parts", "--keep-paths", "--out", "parts")
    assert tree("parts") == {name: expected["large.tif"] for name in ("rclone-http", "rclone-https")}


def kills() -> None:
    """rclone may only send. A receiver takes each image at once, often before rclone has checked it."""
    for number in range(2000):
        path = Path(f"many/{number % 20}/{number}.jpg")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(os.urandom(100 + number * 37 % 30_000))
    helio("register", "archive")
    environment = settings(PROXY, make_key("camera", "--send-to", "archive"))
    del environment["AWS_CA_BUNDLE"]
    receiver = spawn("receiver", HELIO, "inbox", "archive", "--keep-paths", "--follow", "--out", "arrived")
    # haproxy answers for a node that dies only in the first request of a connection. In later ones it hangs up, which is the easier case.
    copying, count = spawn("rclone", "rclone", "copy", "--disable-http-keep-alives", "many", "gateway:archive", env=environment), 0
    while copying.poll() is None:
        time.sleep(random.uniform(0.3, 1.5))
        number, count = count % 3 + 1, count + 1
        cluster.nodes[number].kill()
        time.sleep(random.uniform(0, 0.5))
        cluster.start_node(number)
        await_ready(f"http://{NET}.{number}:9000")
    assert copying.returncode == 0, Path("rclone.log").read_text()[-3000:]
    receiver.terminate()
    receiver.wait()
    helio("inbox", "archive", "--keep-paths", "--out", "arrived")
    assert tree("arrived") == tree("many") and count >= 2
    print(f"2000 files arrived once each, while nodes were killed {count} times")


def chunked(key: tuple, chunks: list, checksum: bytes, spoil=lambda body: body, length=None):
    """Puts a body of signed chunks with a signed trailer, as the specification of S3 describes it."""
    size = str(length or sum(map(len, chunks)))
    headers = {"x-amz-decoded-content-length": size, "x-amz-trailer": "x-amz-checksum-crc32", "content-encoding": "aws-chunked"}
    request, signer = AWSRequest("PUT", f"{PROXY}/strict/chunked", headers), S3SigV4Auth(Credentials(*key), "s3", "mars")
    signer.payload = lambda _: "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"
    signer.add_auth(request)
    moment, last, body = request.headers["X-Amz-Date"], request.headers["Authorization"][-64:], b""
    scope, secret = [moment[:8], "mars", "s3", "aws4_request"], f"AWS4{key[1]}".encode()
    for part in scope:
        secret = hmac.digest(secret, part.encode(), "sha256")

    def sign(kind: str, *signed: bytes) -> str:
        lines = [f"AWS4-HMAC-SHA256-{kind}", moment, "/".join(scope), last, *(hashlib.sha256(part).hexdigest() for part in signed)]
        return hmac.digest(secret, "\n".join(lines).encode(), "sha256").hex()

    for chunk in [*chunks, b""]:
        last = sign("PAYLOAD", b"", chunk)
        body += f"{len(chunk):x};chunk-signature={last}\r\n".encode() + chunk + b"\r\n" * bool(chunk)
    trailer = b"x-amz-checksum-crc32:" + base64.b64encode(checksum)
    body += trailer + f"\r\nx-amz-trailer-signature:{sign('TRAILER', trailer + bytes([10]))}\r\n\r\n".encode()
    return plain("PUT", request.url, spoil(body), dict(request.headers))


def refusals() -> None:
    gateway = client(PROXY, user, signature_version="s3v4", retries={"total_max_attempts": 1})
    gateway.create_bucket(Bucket="strict")
    put = {"Bucket": "strict", "Key": "a.jpg", "Body": b"cat"}
    refused("SignatureDoesNotMatch", client(PROXY, (user[0], "0" * 40)).put_object, **put)
    refused("InvalidAccessKeyId", client(PROXY, ("admin" + user[0][4:], user[1])).put_object, **put)
    assert plain("PUT", f"{PROXY}/strict/a.jpg", b"cat").code == "AccessDenied"
    for name, size in {"ContentMD5": 16, "ChecksumCRC32": 4, "ChecksumCRC32C": 4, "ChecksumCRC64NVME": 8, "ChecksumSHA1": 20, "ChecksumSHA256": 32}.items():
        refused("BadDigest", gateway.put_object, **put, **{name: base64.b64encode(bytes(size)).decode()})
    refused("NoSuchBucket", gateway.put_object, **put | {"Bucket": "nobody"})
    refused("EntityTooLarge", gateway.upload_fileobj, io.BytesIO(bytes(70 * MEGABYTE)), "strict", "large")
    refused("NotImplemented", gateway.copy_object, Bucket="strict", Key="b", CopySource="strict/a.jpg")
    helio("register", "sealed", "--seal")
    refused("InvalidRequest", gateway.put_object, **put | {"Bucket": "sealed"})
    refused("InvalidRequest", gateway.create_multipart_upload, Bucket="sealed", Key="a")

    unauthorized = client(PROXY, make_key("stranger"), retries={"total_max_attempts": 1})
    narrow = client(PROXY, make_key("narrow", "--send-to", "other", "--receive", "other"))
    for call in (narrow.get_object, narrow.delete_object, narrow.create_multipart_upload, unauthorized.get_object, unauthorized.delete_object):
        refused("AccessDenied", call, Bucket="strict", Key="a.jpg")
    refused("AccessDenied", narrow.put_object, **put)
    refused("AccessDenied", narrow.list_objects_v2, Bucket="strict")
    refused("AccessDenied", narrow.create_bucket, Bucket="strict")
    refused("403", narrow.head_bucket, Bucket="strict")
    assert narrow.list_buckets()["Buckets"] == []
    unauthorized.head_bucket(Bucket="strict")
    helio("keys", "revoke", "stranger")
    refused("AccessDenied", unauthorized.put_object, **put)

    address = gateway.generate_presigned_url("put_object", {"Bucket": "strict", "Key": "a.jpg"}, ExpiresIn=60)
    assert plain("PUT", address.replace("a.jpg", "b.jpg"), b"cat").code == "SignatureDoesNotMatch"
    assert plain("PUT", address.replace("Expires=60", "Expires=600"), b"cat").code == "SignatureDoesNotMatch"
    assert plain("PUT", address, b"cat", {"x-amz-meta-added": "1"}).code == "AccessDenied"
    assert plain("PUT", address, b"cat", {"x-amz-content-sha256": "0" * 64}).code == "XAmzContentSHA256Mismatch"
    assert plain("DELETE", address).code == "SignatureDoesNotMatch"
    with socket.create_connection((f"{NET}.2", 9000)) as line:
        line.sendall(f"PUT {address.removeprefix(PROXY)} HTTP/1.1\r\nHost: {NET}.4:9000\r\nContent-Length: 9\r\n\r\ncat".encode())
        line.shutdown(socket.SHUT_WR)
        assert b"IncompleteBody" in line.makefile("rb").read()
    address = gateway.generate_presigned_url("put_object", {"Bucket": "strict", "Key": "a.jpg"}, ExpiresIn=1)
    time.sleep(2.1)
    assert b"expired" in plain("PUT", address, b"cat").body

    chunks, checksum = [b"one", b"two"], zlib.crc32(b"onetwo").to_bytes(4, "big")
    assert chunked(user, chunks, bytes(4)).code == "BadDigest"
    assert chunked(user, chunks, checksum, length=7).code == "IncompleteBody"
    assert chunked(user, chunks, checksum, lambda body: body.replace(b"two", b"owt")).code == "SignatureDoesNotMatch"
    assert chunked(user, chunks, checksum, lambda body: body.replace(b"crc32:", b"crc32:A")).code == "SignatureDoesNotMatch"
    assert chunked(user, chunks, checksum, lambda body: body[: body.index(b"0;chunk")]).code == "IncompleteBody"
    assert chunked(user, chunks, checksum, lambda body: body[: body.index(b"x-amz")]).code == "MalformedTrailerError"
    assert waiting("strict") == 0 and waiting("sealed") == 0
    assert chunked(user, chunks, checksum).status == 200
    assert gateway.get_object(Bucket="strict", Key="chunked")["Body"].read() == b"onetwo"

    token = token_of(Path("user.pem"))
    secrets = [user[1].encode(), token.encode(), bytes.fromhex(token), bytes.fromhex(user[1])]
    for path in [*Path("data-1/log").rglob("*"), *(node.log for node in cluster.nodes.values())]:
        assert not any(secret in (path.read_bytes() if path.is_file() else b"") for secret in secrets), path


def objects() -> None:
    gateways = [client(f"https://{NET}.{number}:9000", user, signature_version="s3v4") for number in (1, 2, 3)]
    gateway, place = gateways[0], {"Bucket": "objects", "Key": "day 1/a.jpg"}
    gateway.create_bucket(Bucket="objects")
    assert gateway.get_bucket_location(Bucket="objects")["LocationConstraint"] is None
    assert "objects" in [bucket["Name"] for bucket in gateways[1].list_buckets()["Buckets"]]
    for algorithm in ("CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"):
        answer = gateway.put_object(**place, Body=algorithm, ChecksumAlgorithm=algorithm, ContentType="image/jpeg", Metadata={"line": "3"})
        assert answer["ETag"] == f'"{hashlib.md5(algorithm.encode()).hexdigest()}"' and f"Checksum{algorithm}" in answer
    found = gateways[2].get_object(**place, Range="bytes=3-")
    assert (found["Body"].read(), found["ContentType"], found["Metadata"]) == (b"256", "image/jpeg", {"line": "3"})
    refused("InvalidRange", gateway.get_object, **place, Range="bytes=6-")
    refused("PreconditionFailed", gateway.delete_object, **place, IfMatch="00")
    first = json.loads(helio("peek", "objects", "--json").splitlines()[0])
    assert (first["from"], first["path"], first["labels"]) == ("user", "day 1/a.jpg", {"line": "3"}), first

    signer, page = client(PROXY, user, signature_version="s3v4"), {"Origin": "https://app.example"}
    address = signer.generate_presigned_url("put_object", {"Bucket": "objects", "Key": NAMES[0]})
    assert plain("OPTIONS", address, headers=page | {"Access-Control-Request-Method": "PUT"}).status == 204
    assert plain("PUT", address, b"from a phone", page).headers["Access-Control-Allow-Origin"] == page["Origin"]
    assert plain("GET", signer.generate_presigned_url("get_object", {"Bucket": "objects", "Key": NAMES[0]})).body == b"from a phone"

    # Each part at another node, and the end twice.
    place = {"Bucket": "objects", "Key": "parts"}
    upload = place | {"UploadId": gateway.create_multipart_upload(**place)["UploadId"]}
    etags = [gateways[number % 3].upload_part(**upload, PartNumber=number, Body=str(number))["ETag"] for number in (3, 2, 1)]
    parts = [{"PartNumber": number, "ETag": etag} for number, etag in zip((1, 2, 3), reversed(etags))]  # noqa: B905
    assert len(gateways[1].list_parts(**upload)["Parts"]) == 3
    complete = gateways[2].complete_multipart_upload
    refused("InvalidPartOrder", complete, **upload, MultipartUpload={"Parts": parts[::-1]})
    refused("InvalidPart", complete, **upload, MultipartUpload={"Parts": [parts[0] | {"PartNumber": 2}]})
    refused("BadDigest", complete, **upload, MultipartUpload={"Parts": parts}, ChecksumCRC32="AAAAAA==")
    whole, before = base64.b64encode(zlib.crc32(b"123").to_bytes(4, "big")).decode(), waiting("objects")
    assert len({complete(**upload, MultipartUpload={"Parts": parts}, ChecksumCRC32=whole)["ETag"] for _ in range(2)}) == 1
    assert gateways[1].get_object(**place)["Body"].read() == b"123" and waiting("objects") == before + 1

    def spooled() -> int:
        count = 0
        for link in Path(f"/proc/{cluster.nodes[1].pid}/fd").iterdir():
            with suppress(FileNotFoundError):  # It was closed meanwhile.
                count += "(deleted)" in os.readlink(link)
        return count

    before, upload = spooled(), place | {"UploadId": gateway.create_multipart_upload(**place)["UploadId"]}
    gateway.upload_part(**upload, PartNumber=1, Body=bytes(20 * MEGABYTE))  # More than half of the memory, so it gets a file.
    assert spooled() > before
    until("the abandoned upload is deleted", lambda: spooled() <= before)
    refused("NoSuchUpload", gateway.list_parts, **upload)


def keyless() -> None:
    """Without keys any credentials work, also at a gateway on its own."""
    hosts = [f"{NET}.{5 + number}" for number in range(SHAPE.nodes)]
    other = running.enter_context(Cluster(HELIO, work / "keyless", SHAPE.pinned(keys=False), "--http=off", hosts))
    spawn("gateway", HELIO, "gateway", "--http=off", f"--nodes={NET}.5:7400", f"--s3={NET}.5:9000", env=other.environment)
    await_ready(KEYLESS)
    key, image = ("anybody", "any-secret"), IMAGES / "chelsea.png"
    tool(KEYLESS, key, "mc", "mb", "gateway/pool")
    tool(KEYLESS, key, "mc", "cp", image, "gateway/pool/mc.png")
    tool(KEYLESS, key, "rclone", "copyto", image, "gateway:pool/rclone.png")
    gateway = client(KEYLESS, key)
    assert plain("PUT", gateway.generate_presigned_url("put_object", {"Bucket": "pool", "Key": "url.png"}), image.read_bytes()).status == 200
    keys = [found["Key"] for page in gateway.get_paginator("list_objects").paginate(Bucket="pool", MaxKeys=2) for found in page["Contents"]]
    assert keys == ["mc.png", "rclone.png", "url.png"]
    assert all(gateway.get_object(Bucket="pool", Key=name)["Body"].read() == image.read_bytes() for name in keys)
    tool(KEYLESS, key, "mc", "rm", "--recursive", "--force", "gateway/pool")
    assert gateway.list_objects_v2(Bucket="pool")["KeyCount"] == 0


def javascript() -> None:
    shutil.copy(HERE / "s3.mjs", ".")
    Path("node_modules").symlink_to(Path(sys.prefix, "node_modules"))
    tool("http://s3.test:9000", user, "node", "s3.mjs", f"{NET}.4")
    assert waiting("javascript") == 0


def s3cmd() -> None:
    """It puts the bucket in the host name, and the file's access time in a label."""
    Path("hosts").mkdir()
    resolver = f"import socket\nfind = socket.getaddrinfo\nsocket.getaddrinfo = lambda _, *rest: find('{NET}.4', *rest)\n"
    Path("hosts/sitecustomize.py").write_text(resolver)
    Path(".s3cfg").write_text("[default]\nhost_base = s3.test:9000\nhost_bucket = %(bucket)s.s3.test:9000\nuse_https = False\n")

    def command(*arguments) -> str:
        return run("s3cmd", *arguments, env=settings(PROXY, user) | {"PYTHONPATH": "hosts"})

    Path("scans").mkdir()
    image = Path("scans", NAMES[0])
    image.write_bytes(b"cat")
    Path("scans/large.tif").write_bytes(os.urandom(16 * MEGABYTE))
    os.utime(image, (1, 1))
    command("mb", "s3://scans")
    command("sync", "scans/", "s3://scans")
    command("sync", "s3://scans", "scans-back/")
    assert tree("scans-back") == tree("scans")
    assert "large.tif" not in command("multipart", "s3://scans")
    command("del", "s3://scans/large.tif")
    for modified, count in ((1, 1), (2, 2)):
        os.utime(image, (5, modified))
        command("put", image, "s3://scans")
        assert waiting("scans") == count


def cameras() -> None:
    """Files with equal names, sizes and times are moved in by two cameras, and out by a consumer."""
    keys = [make_key(name, "--send-to", "*", "--receive", "*") for name in ("left", "right")]

    def move(key: tuple, *arguments, endpoint=PROXY) -> subprocess.Popen:
        environment = settings(endpoint, key)
        del environment["AWS_CA_BUNDLE"]
        return spawn("moves", "rclone", "move", *arguments, env=environment)

    def shoot(bucket: str, count: int) -> list:
        client(PROXY, user).create_bucket(Bucket=bucket)
        for path in (Path(f"{bucket}/{side}/{number}.jpg") for side in "ab" for number in range(count)):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(os.urandom(1000))
            os.utime(path, (1000, 1000))
        return sorted(tree(bucket).values())

    for bucket, senders, count in (("own-keys", keys, 200), ("one-key", [keys[0]] * 2, 200), ("one-key-for-all", [user] * 2, 40)):
        written = shoot(bucket, count)
        moves = [move(senders[number], f"{bucket}/{side}", f"gateway:{bucket}") for number, side in enumerate("ab")]
        passes = 0
        while any(process.poll() is None for process in moves):
            passes += 1
            assert passes < 1000
            # A second attempt would overwrite what the first has moved.
            move(user, "--retries", "1", f"gateway:{bucket}", f"{bucket}/out/{passes}", endpoint=DIRECT).wait(2 * checks.TIMEOUT)
        helio("inbox", bucket, "--out", f"{bucket}/out/rest")
        assert set(tree(bucket).values()) == set(written), bucket
        if bucket == "own-keys":
            assert sorted(tree(f"{bucket}/out").values()) == written, Path("moves.log").read_text()[-3000:]

    # One after the other, and each twice.
    written = shoot("in-turn", 1)
    for side in "abab":
        tool(PROXY, user, "rclone", "copy", "--retries", "1", f"in-turn/{side}", "gateway:in-turn")
    helio("inbox", "in-turn", "--out", "in-turn/out")
    assert sorted(tree("in-turn/out").values()) == written
    # The same bytes are new only with another time, whether their image was received or still waits.
    for modified, count in ((1000, 0), (2000, 1), (2000, 1), (3000, 2)):
        os.utime("in-turn/b/0.jpg", (modified, modified))
        tool(PROXY, user, "rclone", "copy", "--retries", "1", "in-turn/b/0.jpg", "gateway:in-turn")
        assert waiting("in-turn") == count


def forms() -> None:
    gateway = client(PROXY, user, signature_version="s3v4")
    gateway.create_bucket(Bucket="forms")

    def post(changed: dict, image=b"cat", bucket="forms", seconds=600, **signed):
        conditions = [["content-length-range", 2, 5], ["starts-with", "$Content-Type", "image/"], *({name: signed[name]} for name in signed)]
        fields = gateway.generate_presigned_post("forms", "in/${filename}", signed, conditions, seconds)["fields"]
        body, kind = encode_multipart_formdata(fields | {"Content-Type": "image/png"} | changed | {"file": ("a b.png", image)})
        return plain("POST", f"{PROXY}/{bucket}", body, {"Content-Type": kind, "x-amz-meta-unsigned": "1"})

    for changed in ({"key": "out/a"}, {"x-amz-meta-added": "1"}, {"Content-Type": "text/html"}, {"x-amz-algorithm": ""}):
        assert post(changed).code == "AccessDenied", changed
    assert post({}, seconds=-5).code == post({}, bucket="other").code == "AccessDenied"
    assert post({"policy": "e30="}).code == "SignatureDoesNotMatch"
    assert [post({}, image).code for image in (b"c", b"kitten")] == ["EntityTooSmall", "EntityTooLarge"]
    assert post({}, **{"x-amz-checksum-crc32": "AAAAAA=="}).code == "BadDigest"
    assert waiting("forms") == 0
    assert post({}).headers["Location"] == f"{PROXY}/forms/in/a%20b.png"
    assert b"<Key>in/a b.png</Key>" in post({}, success_action_status="201").body
    assert post({}, success_action_redirect=f"{PROXY}/done").headers["Location"].startswith(f"{PROXY}/done?bucket=forms&key=in/a%20b.png&etag=")
    assert post({}, **{"x-amz-meta-line": "3"}).status == 204 and waiting("forms") == 2
    found = gateway.get_object(Bucket="forms", Key="in/a b.png")
    assert (found["Body"].read(), found["ContentType"], found["Metadata"]) == (b"cat", "image/png", {"line": "3"})


def model_of_uploads(gateway, other) -> None:
    def text(digest: bytes) -> str:
        return base64.b64encode(digest).decode()

    for algorithm in ("CRC32", "CRC32C", "CRC64NVME", "MD5", "SHA1", "SHA256", "SHA512"):
        field = f"Checksum{algorithm}"
        place = {"Bucket": "model", "Key": f"parts/{algorithm}"}
        is_crc = algorithm.startswith("CRC")
        sent = {"ChecksumAlgorithm": algorithm} if is_crc else {field: text(hashlib.new(algorithm, b"cat").digest())}
        whole = gateway.put_object(Bucket="model", Key=algorithm, Body=b"cat", **sent)[field]
        begun = gateway.create_multipart_upload(**place, ChecksumAlgorithm=algorithm, ChecksumType="FULL_OBJECT" if is_crc else "COMPOSITE")
        upload = place | {"UploadId": begun["UploadId"]}
        sums = [other.upload_part(**upload, PartNumber=number, Body=body)[field] for number, body in ((1, b"cat"), (2, b""))]
        pages = other.get_paginator("list_parts").paginate(**upload, MaxParts=1)
        parts = [{name: part[name] for name in ("PartNumber", "ETag", field)} for part in pages.search("Parts")]
        done = other.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        assert done[field] == (whole if is_crc else text(hashlib.new(algorithm, b"".join(map(base64.b64decode, sums))).digest()) + "-2")
        assert done["Location"] == f"https://{NET}.2:9000/model/parts/{algorithm}"
    refused("NoSuchUpload", gateway.abort_multipart_upload, **upload)

    for at, key in ((gateway, "a"), (other, "a"), (gateway, "b/1"), (other, "b/2"), (other, "c")):
        at.create_multipart_upload(Bucket="model", Key=key, ChecksumAlgorithm="CRC32")
    listed = gateway.get_paginator("list_multipart_uploads").paginate(Bucket="model", Delimiter="/", MaxUploads=1).build_full_result()
    assert [upload["Key"] for upload in listed["Uploads"]] == ["a", "a", "c"] and listed["CommonPrefixes"] == [{"Prefix": "b/"}]
    assert "Uploads" not in client(PROXY, make_key("neighbour")).list_multipart_uploads(Bucket="model")
    for upload in other.list_multipart_uploads(Bucket="model", EncodingType="url")["Uploads"]:
        gateway.abort_multipart_upload(Bucket="model", Key=upload["Key"], UploadId=upload["UploadId"])
    assert "Uploads" not in gateway.list_multipart_uploads(Bucket="model")


def model() -> None:
    """Each field and error code that botocore knows for an operation comes in some answer."""
    gateway, other = (client(f"https://{NET}.{number}:9000", user) for number in (1, 2))
    coverage = Coverage([gateway, other])
    gateway.create_bucket(Bucket="model", CreateBucketConfiguration={"LocationConstraint": "eu-west-1"})
    gateway.head_bucket(Bucket="model")
    gateway.get_bucket_location(Bucket="model")
    helio("register", "model-sealed", "--seal")
    refused("InvalidRequest", gateway.put_object, Bucket="model-sealed", Key="a", Body=b"cat")
    gateway.list_buckets(Prefix="model", MaxBuckets=1)
    model_of_uploads(gateway, other)
    for operation, more in (("list_objects", {}), ("list_objects_v2", {"FetchOwner": True, "StartAfter": "A"})):
        listed = gateway.get_paginator(operation).paginate(Bucket="model", Delimiter="/", MaxKeys=3, **more).build_full_result()
        assert len(listed["Contents"]) == 7
        refused("NoSuchBucket", getattr(gateway, operation), Bucket="nobody")
    place = {"Bucket": "model", "Key": "parts/MD5"}
    overrides = {f"Response{name}": "x" for name in ("CacheControl", "ContentDisposition", "ContentEncoding", "ContentLanguage")}
    for read in (gateway.head_object, gateway.get_object):
        found = read(**place, **overrides, ResponseExpires=0, PartNumber=1, ChecksumMode="ENABLED")
        assert (found["ContentRange"], found["PartsCount"]) == ("bytes 0-2/3", 1)
    assert found["Body"].read() == b"cat"  # This verifies the checksum.
    refused("InvalidPartNumber", gateway.get_object, **place, PartNumber=2)
    refused("InvalidDigest", gateway.put_object, **place, Body=b"cat", ContentMD5="cat")
    refused("NoSuchKey", gateway.get_object, Bucket="model", Key="nothing")
    gateway.copy_object(**place, CopySource=place, MetadataDirective="REPLACE")
    gateway.delete_object(**place)
    gateway.delete_objects(Bucket="model", Delete={"Objects": [{"Key": "MD5"}, {"Key": "SHA1", "ETag": "00"}]})
    assert not coverage.missing(), coverage.missing()


def routes() -> None:
    """A new name and one that was an inbox, with a key that may read and one that may only send."""
    helio("register", "routed", "taken", "--pool")
    sender = make_key("feeder", "--send-to", "fresh", "--send-to", "taken")
    expected = {}
    for bucket in ("fresh", "taken"):
        helio("route", "add", bucket, "--path", "*.jpg", "--to", "routed")
        for name, key in (("user", user), ("feeder", sender)):
            folder = Path("to-route", bucket, name)
            folder.mkdir(parents=True)
            (folder / "whole.jpg").write_bytes(os.urandom(100))
            (folder / "parts.jpg").write_bytes(os.urandom(2000))
            expected |= tree("to-route")
            for verb in ("copy", "move") if bucket == "fresh" else ("move",):
                tool(DIRECT, key, "rclone", verb, "--retries", "1", "--s3-upload-cutoff", "1k", "to-route", f"gateway:{bucket}")
            assert not tree("to-route")
    gateway = client(PROXY, user, signature_version="s3v4")
    for bucket in ("fresh", "taken"):
        form = gateway.generate_presigned_post(bucket, f"{bucket}.jpg")
        body, kind = encode_multipart_formdata([*form["fields"].items(), ("file", ("a.jpg", b"cat"))])
        assert plain("POST", form["url"], body, {"Content-Type": kind}).status == 204
        assert gateway.head_object(Bucket=bucket, Key=f"{bucket}.jpg")["ContentLength"] == 3
        expected[f"{bucket}.jpg"] = hashlib.sha256(b"cat").hexdigest()
        refused("NotImplemented", gateway.copy_object, Bucket=bucket, Key="renamed.jpg", CopySource=f"{bucket}/{bucket}.jpg")
    attempts = []
    gateway.meta.events.register("before-send.s3.PutObject", lambda **_: attempts.append(1))
    refused("InvalidRequest", gateway.put_object, Bucket="fresh", Key="a.png", Body=b"cat")
    assert len(attempts) == 1
    assert (waiting("routed"), waiting("taken")) == (len(expected), 0)
    helio("inbox", "routed", "--keep-paths", "--out", "routed")
    assert tree("routed") == expected


def auditor() -> None:
    gateway = client(PROXY, user)
    gateway.create_bucket(Bucket="audited")
    image = {"Bucket": "audited", "Key": "a.jpg"}
    gateway.put_object(**image, Body=b"cat")
    key = make_key("auditor", "--read", "audited")
    for host in cluster.hosts:
        refused("AccessDenied", client(f"http://{host}:9000", key).delete_object, **image)
    reader = client(PROXY, key)
    assert [bucket["Name"] for bucket in reader.list_buckets()["Buckets"]] == ["audited"]
    assert [found["Key"] for found in reader.list_objects_v2(Bucket="audited")["Contents"]] == ["a.jpg"]
    assert reader.get_object(**image)["Body"].read() == b"cat"
    refused("AccessDenied", reader.delete_object, **image)
    refused("AccessDenied", reader.put_object, **image, Body=b"dog")
    refused("AccessDenied", reader.create_multipart_upload, **image)
    assert waiting("audited") == 1


PARTS = [tools, kills, refusals, objects, keyless, javascript, s3cmd, cameras, forms, model, routes, auditor]
HAPROXY = f"""defaults
    mode http
    timeout connect 5s
    timeout client 50s
    timeout server 50s
listen gateway
    bind {NET}.4:9000
    balance roundrobin
    # A consumer deletes at the server that it has downloaded from.
    stick-table type ip size 16
    stick on src if {{ hdr_beg(user-agent) rclone }} {{ method GET DELETE }}
    option httpchk
    http-after-response set-status 503 if {{ status 502 }}
    default-server check inter 200ms fall 2 rise 1
""" + "".join(f"    server n{number} {NET}.{number}:9000\n" for number in (1, 2, 3))

with checks.workspace("s3") as scratch, ExitStack() as running:
    work = scratch / "cluster"
    cluster = Cluster(HELIO, work, SHAPE.pinned(keys=True, nodes=3), FLAGS, [f"{NET}.{number}" for number in (1, 2, 3)])
    running.push(cluster.form("--hosts", ",".join(cluster.hosts)))
    os.chdir(work)
    for variable in [name for name in os.environ if re.match("(?i)(aws|rclone|mc|helio|xdg)_|.*_proxy$", name)]:
        del os.environ[variable]
    os.environ |= cluster.environment | cluster.admin
    # The tools must not look for credentials or updates anywhere else.
    os.environ |= {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "AWS_EC2_METADATA_DISABLED": "true", "MC_UPDATE": "off"}
    Path("haproxy.cfg").write_text(HAPROXY)
    user = make_key("user", "--send-to", "*", "--receive", "*")
    os.environ |= {"AWS_CA_BUNDLE": f"{work}/user.pem", "SSL_CERT_FILE": f"{work}/user.pem"}
    for host in cluster.hosts:
        await_ready(f"http://{host}:9000")
    spawn("haproxy", "haproxy", "-f", "haproxy.cfg")
    await_ready(PROXY)
    for part in checks.select(PARTS, sys.argv[2:]):
        with checks.check(f"S3, {part.__name__}"):
            part()
sys.exit(checks.summary())
