//! A request for each route. With a valid key they succeed in this order. `holder` fills in the `{words}`.

use self::Need::{Administering, Key, Nothing, Reading, SameRights, Sending};

/// The operation of S3 that `Operation` leaves out.
pub const FORM: &str = "PostObject";

type Headers = &'static [(&'static str, &'static str)];

pub const TUS_BEGIN: Headers = &[("Tus-Resumable", "1.0.0"), ("Upload-Length", "9")];
const TUS: Headers = &[("Tus-Resumable", "1.0.0")];
const TUS_BYTES: Headers =
    &[("Tus-Resumable", "1.0.0"), ("Upload-Offset", "0"), ("Content-Type", "application/offset+octet-stream")];
const KEYED: Headers = &[("Idempotency-Key", "{name}")];
const NEWLY_KEYED: Headers = &[("Idempotency-Key", "{name}-3")];
const SESSION: Headers = &[("Authorization", "Bearer {session}")];
const COPY: Headers = &[("x-amz-copy-source", "{bucket}/a.png"), ("x-amz-metadata-directive", "REPLACE")];
const BUNDLE: &str =
    concat!(r#"[{"query": "to={name}", "bytes": 3, "checksum": "{checksum}", "key": "{name}-2"}]"#, "\ncat");

/// What a request needs.
#[derive(Clone, Copy)]
pub enum Need {
    /// It is answered to everybody.
    Nothing,
    /// Any valid key.
    Key,
    /// A right for the inbox.
    Reading,
    /// The right to send as `camera` to the inbox.
    Sending,
    Administering,
    /// It has other credentials, which end when the key changes.
    SameRights,
}

#[derive(Clone, Copy)]
pub struct Route {
    /// Method and path as in `/openapi.json`, or an operation of S3.
    pub name: &'static str,
    pub need: Need,
    pub line: &'static str,
    pub headers: Headers,
    pub body: &'static str,
}

impl Route {
    /// A request that is not in the table.
    pub fn http(line: &'static str) -> Route {
        route(Key, line)
    }

    /// The same for S3.
    pub fn s3(line: &'static str) -> Route {
        route(Key, "S3").sent_as(line)
    }

    pub fn is_s3(&self) -> bool {
        !self.name.contains(' ')
    }

    pub fn headers(self, headers: Headers) -> Route {
        Route { headers, ..self }
    }

    pub fn body(self, body: &'static str) -> Route {
        Route { body, ..self }
    }

    fn sent_as(self, line: &'static str) -> Route {
        Route { line, ..self }
    }
}

pub fn routes() -> Vec<Route> {
    [general(), inboxes(), sending(), pools(), s3()].concat()
}

fn route(need: Need, name: &'static str) -> Route {
    Route { name, need, line: name, headers: &[], body: "" }
}

fn general() -> Vec<Route> {
    vec![
        route(Nothing, "GET /"),
        route(Nothing, "GET /console/{file}").sent_as("GET /console/main.js"),
        route(Nothing, "GET /grafana.json"),
        route(Nothing, "GET /livez"),
        route(Nothing, "GET /openapi.json"),
        route(Nothing, "GET /readyz"),
        route(Nothing, "GET /v1/can-stop").sent_as("GET /v1/can-stop?node=1"),
        route(Nothing, "OPTIONS /v1/uploads"),
        route(Nothing, "OPTIONS /v1/uploads/"),
        route(Nothing, "OPTIONS /v1/uploads/{name}").sent_as("OPTIONS {upload}"),
        route(Key, "GET /metrics"),
        route(Key, "GET /v1/cluster"),
        route(Key, "GET /v1/history"),
        route(Key, "GET /v1/inboxes"),
        route(Key, "GET /v1/retention"),
        route(Key, "GET /v1/rights"),
        route(Key, "GET /v1/routes"),
        route(Key, "GET /v1/where").sent_as("GET /v1/where?id={image}"),
        route(Key, "POST /v1/erase").sent_as("POST /v1/erase?path=*none.png"),
        route(SameRights, "GET /v1/inboxes").headers(SESSION),
        route(SameRights, "DELETE /v1/sign-in").headers(SESSION),
        route(SameRights, "POST /v1/sign-in").body("{key file}"),
        route(SameRights, "POST /v1/sign-in/link").headers(&[("Authorization", "Bearer {link}")]),
    ]
}

fn inboxes() -> Vec<Route> {
    vec![
        route(Reading, "GET /v1/keys").sent_as("GET /v1/keys?to={name}"),
        route(Reading, "GET /v1/routes/{name}").sent_as("GET /v1/routes/{name}-route"),
        route(Reading, "GET /v1/inboxes/{name}").sent_as("GET {inbox}"),
        route(Reading, "GET /v1/inboxes/{name}/events").sent_as("GET {inbox}/events"),
        route(Reading, "GET /v1/inboxes/{name}/history").sent_as("GET {inbox}/history"),
        route(Reading, "GET /v1/inboxes/{name}/history/{place}").sent_as("GET {inbox}/history/1"),
        route(Reading, "GET /v1/inboxes/{name}/history/{place}/thumbnail").sent_as("GET {inbox}/history/1/thumbnail"),
        route(Reading, "GET /v1/inboxes/{name}/retention").sent_as("GET {inbox}/retention"),
        route(Reading, "GET /v1/inboxes/{name}/search").sent_as("GET {inbox}/search"),
        route(Reading, "GET /v1/inboxes/{name}/{place}").sent_as("GET {inbox}/6"),
        route(Reading, "GET /v1/inboxes/{name}/{place}/thumbnail").sent_as("GET {inbox}/6/thumbnail"),
        route(Reading, "POST /v1/inboxes/{name}/claim").sent_as("POST {inbox}/claim"),
        route(Reading, "POST /v1/inboxes/{name}/standby").sent_as("POST {inbox}/standby?receiver=spare"),
        route(Sending, "POST /v1/inboxes/{name}/replay").sent_as("POST {inbox}/replay?{way}").headers(KEYED).body("{}"),
        route(Reading, "POST /v1/inboxes/{name}/ack").sent_as("POST {inbox}/ack?{proof 6}"),
        route(Reading, "POST /v1/inboxes/{name}/drop").sent_as("POST {inbox}/drop?{inbox id}&upto=7"),
        route(Reading, "DELETE /v1/inboxes/{name}/history").sent_as("DELETE {inbox}/history?{inbox id}&upto=1"),
        route(Reading, "DELETE /v1/inboxes/{name}/history/{place}").sent_as("DELETE {inbox}/history/8?{inbox id}"),
        route(Reading, "PUT /v1/inboxes/{name}").sent_as("PUT {inbox}"),
        route(Reading, "PUT /v1/inboxes/{name}/rules").sent_as("PUT {inbox}/rules?max_images=100"),
        route(Reading, "PUT /v1/inboxes/{name}/retention").sent_as("PUT {inbox}/retention?for_ms=1000000"),
        route(Reading, "DELETE /v1/inboxes/{name}/retention").sent_as("DELETE {inbox}/retention"),
        route(Administering, "DELETE /v1/images/{id}").sent_as("DELETE /v1/images/{image}?record={record}"),
        route(Administering, "GET /v1/audit"),
        route(Administering, "PUT /v1/retention").sent_as("PUT /v1/retention?for_ms=86400000"),
    ]
}

fn sending() -> Vec<Route> {
    vec![
        route(Sending, "POST /v1/images").sent_as("POST /v1/images?{way}").body("cat"),
        route(Sending, "POST /v1/images").sent_as("POST /v1/images?{way}").headers(NEWLY_KEYED).body("dog"),
        route(Sending, "POST /v1/images/described").sent_as("POST /v1/images/described?{way}&label=a=b").body("cat"),
        route(Sending, "POST /v1/images/after/{image}")
            .sent_as("POST /v1/images/after/{keyed image}?{way}")
            .headers(KEYED)
            .body("cat"),
        route(Sending, "POST /v1/batch/images").sent_as("POST /v1/batch/images?from=camera").body(BUNDLE),
        route(Sending, "POST /v1/uploads").sent_as("POST /v1/uploads?{way}").headers(TUS_BEGIN),
        route(Sending, "POST /v1/uploads/").sent_as("POST /v1/uploads/?{way}").headers(TUS_BEGIN),
        route(Sending, "HEAD /v1/uploads/{name}").sent_as("HEAD {upload}").headers(TUS),
        route(Sending, "PATCH /v1/uploads/{name}").sent_as("PATCH {upload}").headers(TUS_BYTES).body("cat"),
        route(Sending, "DELETE /v1/uploads/{name}").sent_as("DELETE {upload}").headers(TUS),
    ]
}

fn pools() -> Vec<Route> {
    vec![
        route(Reading, "PUT /v1/pools/{name}").sent_as("PUT {pool}"),
        route(Reading, "GET /v1/pools/{name}/workers").sent_as("GET {pool}/workers"),
        route(Reading, "GET /v1/pools/{name}/batch/bytes").sent_as("GET {pool}/batch/bytes?{pool id}&places=1"),
        route(Reading, "PUT /v1/pools/{name}/leases/{lease}").sent_as("PUT {pool}/leases/0000000000000001"),
        route(Reading, "POST /v1/pools/{name}/leases/{lease}/renew")
            .sent_as("POST {pool}/leases/0000000000000001/renew?{pool id}"),
        route(Reading, "POST /v1/pools/{name}/leases/{lease}/back")
            .sent_as("POST {pool}/leases/0000000000000001/back?{pool id}&how=rejected"),
        route(Reading, "POST /v1/pools/{name}/images/{place}/retry").sent_as("POST {pool}/images/1/retry?{pool id}"),
        route(Reading, "POST /v1/pools/{name}/retry").sent_as("POST {pool}/retry?{pool id}&places=1"),
        route(Reading, "DELETE /v1/pools/{name}/images/{place}").sent_as("DELETE {pool}/images/1?{pool id}"),
        route(Reading, "POST /v1/pools/{name}/images/{place}/done").sent_as("POST {pool}/images/2/done?{pool id}"),
        route(Reading, "POST /v1/pools/{name}/images/{place}/undo")
            .sent_as("POST {pool}/images/2/undo?{pool id}&reviewer={name}"),
        route(Reading, "POST /v1/pools/{name}/batch/done").sent_as("POST {pool}/batch/done?{pool id}&places=3"),
        route(Sending, "POST /v1/pools/{name}/images/{place}/outputs/{number}")
            .sent_as("POST {pool}/images/4/outputs/1?{pool id}&{way}")
            .body("cat"),
        route(Sending, "POST /v1/pools/{name}/images/{place}/outputs")
            .sent_as("POST {pool}/images/4/outputs?{pool id}&{way}&first=2")
            .body(concat!(r#"[{"bytes": 3, "checksum": "{checksum}"}]"#, "\ncat")),
        route(Sending, "POST /v1/pools/{name}/images/{place}/result")
            .sent_as("POST {pool}/images/4/result?{pool id}&{way}")
            .body("cat"),
        route(Sending, "POST /v1/pools/{name}/images/{place}/result/described")
            .sent_as("POST {pool}/images/5/result/described?{pool id}&{way}")
            .body("cat"),
        route(Sending, "POST /v1/pools/{name}/images/{place}/forward")
            .sent_as("POST {pool}/images/6/forward?{pool id}&{way}"),
        route(Sending, "POST /v1/pools/{name}/images/{place}/forward/described")
            .sent_as("POST {pool}/images/7/forward/described?{pool id}&{way}"),
        route(Sending, "POST /v1/pools/{name}/batch/results")
            .sent_as("POST {pool}/batch/results?{pool id}&{way}")
            .body("[{\"place\": 8}]\n"),
    ]
}

fn s3() -> Vec<Route> {
    vec![
        route(Key, "ListBuckets").sent_as("GET /"),
        route(Reading, "CreateBucket").sent_as("PUT {bucket}"),
        route(Reading, "GetBucketLocation").sent_as("GET {bucket}?location="),
        route(Reading, "HeadBucket").sent_as("HEAD {bucket}"),
        route(Reading, "ListObjects").sent_as("GET {bucket}"),
        route(Reading, "ListMultipartUploads").sent_as("GET {bucket}?uploads="),
        route(Reading, "GetObject").sent_as("GET {bucket}/a.png"),
        route(Reading, "HeadObject").sent_as("HEAD {bucket}/a.png"),
        route(Sending, "GetObject").sent_as("GET {bucket}/folder/"),
        route(Sending, "HeadObject").sent_as("HEAD {bucket}/folder/"),
        route(Sending, "PutObject").sent_as("PUT {bucket}/other/"),
        route(Sending, "PutObject").sent_as("PUT {bucket}/a.png").body("cat"),
        route(Sending, FORM).sent_as("POST {bucket}").body("cat"),
        route(Sending, "CopyObject").sent_as("PUT {bucket}/a.png").headers(COPY),
        route(Reading, "DeleteObject").sent_as("DELETE {bucket}/b.png"),
        route(Reading, "DeleteObjects")
            .sent_as("POST {bucket}?delete=")
            .body("<Delete><Object><Key>c.png</Key></Object></Delete>"),
        route(Reading, "DeleteObjects")
            .sent_as("POST {bucket}?delete=")
            .body("<Delete><Object><Key>none.png</Key></Object></Delete>"),
        route(Sending, "CreateMultipartUpload").sent_as("POST {bucket}/large.png?uploads="),
        route(Sending, "UploadPart").sent_as("PUT {bucket}/{parts}&partNumber=2").body("cat"),
        route(Sending, "ListParts").sent_as("GET {bucket}/{parts}"),
        route(Sending, "CompleteMultipartUpload").sent_as("POST {bucket}/{finished}").body("{list}"),
        route(Sending, "AbortMultipartUpload").sent_as("DELETE {bucket}/{parts}"),
    ]
}
