// The AWS SDK for JavaScript with its default settings, which put the bucket in the host name. s3.py runs it.
//
//   node s3.mjs ADDRESS    every host name leads to this address; the environment has the endpoint and the credentials
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import dns from "node:dns";
import { createReadStream, writeFileSync } from "node:fs";

import { S3 } from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import { createPresignedPost } from "@aws-sdk/s3-presigned-post";

const hosts = new Set();
const lookup = dns.lookup;
dns.lookup = (host, ...rest) => {
    hosts.add(host);
    lookup(process.argv[2], ...rest);
};

const client = new S3({ region: "eu-west-1" });
const Bucket = "javascript";
const small = randomBytes(100_000);
const large = randomBytes(11_000_000);
writeFileSync("stream.jpg", small);

await client.createBucket({ Bucket });
await client.putObject({ Bucket, Key: "day 1/" });
await client.putObject({ Bucket, Key: "cat.jpg", Body: small });
await client.putObject({ Bucket, Key: "day 1/grün.jpg", Body: createReadStream("stream.jpg") });
const { Location } = await new Upload({ client, params: { Bucket, Key: "large.tif", Body: large } }).done();
assert.equal(Location, "http://javascript.s3.test:9000/large.tif");

const { url, fields } = await createPresignedPost(client, { Bucket, Key: "form/${filename}" });
const body = new FormData();
Object.entries(fields).forEach(([name, value]) => body.append(name, value));
body.append("file", new Blob([small]), "phone.jpg");
const posted = await fetch(url, { method: "POST", body });
assert.equal(posted.status, 204, await posted.text());

const expected = { "cat.jpg": small, "day 1/grün.jpg": small, "form/phone.jpg": small, "large.tif": large };
const { Contents } = await client.listObjectsV2({ Bucket });
assert.deepEqual(Contents.map(({ Key }) => Key), Object.keys(expected));
for (const [Key, bytes] of Object.entries(expected)) {
    const { Body, ETag } = await client.getObject({ Bucket, Key });
    assert.ok(bytes.equals(await Body.transformToByteArray()), Key);
    await client.deleteObject({ Bucket, Key, IfMatch: ETag });
    await assert.rejects(client.getObject({ Bucket, Key }), { name: "NoSuchKey" });
}
assert.deepEqual([...hosts], ["javascript.s3.test"]);
