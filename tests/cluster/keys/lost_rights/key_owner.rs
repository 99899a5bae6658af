//! The holder of a key that may do everything, with an inbox, a pool, and all that a gateway keeps for a client.

use std::fs;

use cluster::http::Answer;
use cluster::keyring::token_in;
use cluster::{Problem, problem};
use gateway::S3Secret;
use heliograph::{Client, SignInKey};
use proto::checksum::crc64;
use serde_json::Value;

use super::Site;
use super::request::Request;
use super::signing::Signer;
use super::table::{FORM, Route, TUS_BEGIN};
use crate::fixture::ensure;

/// In the inbox, the first half is retained. In the pool, each is leased by the lease with the number of its place.
const IMAGES: u64 = 10;

pub struct KeyOwner {
    pub name: String,
    signer: Signer,
    words: Vec<(&'static str, String)>, // what stands for each `{word}` in the table
}

impl KeyOwner {
    /// `key_file` is the administrator's with which it signs in.
    pub fn prepare(site: &Site, name: &str, key_file: &str) -> Result<KeyOwner, Problem> {
        let fixture = &site.fixture;
        let options = fixture.client(name, &["--admin"])?;
        let token = token_in(fixture.file(&format!("{name}.pem")))?;
        let bytes = hex::FromHex::from_hex(&token).map_err(problem("token"))?;
        let credentials = S3Secret::load(&fixture.file("s3.secret")).and_then(|it| it.credentials("camera", &bytes));
        let (id, secret) = credentials.map_err(problem("credentials"))?;

        let [session, link] = [(); 2].map(|()| SignInKey::random());
        let mut client = Client::new(options).map_err(problem("client"))?;
        client.sign_in(&session).and_then(|()| client.make_sign_in_link(&link)).map_err(problem("sign in"))?;
        let words = vec![
            ("{token}", token),
            ("{session}", session.reveal()),
            ("{link}", link.reveal()),
            ("{key file}", fs::read_to_string(fixture.file(key_file)).map_err(problem("read"))?),
            ("{inbox}", "/v1/inboxes/{name}".to_owned()),
            ("{pool}", "/v1/pools/{name}-pool".to_owned()),
            ("{bucket}", "/{name}-pool".to_owned()),
            ("{way}", "from=camera&to={name}".to_owned()),
            ("{name}", name.to_owned()),
            ("{checksum}", format!("{:016x}", crc64(b"cat"))),
        ];
        let mut owner = KeyOwner { name: name.to_owned(), signer: Signer::new(id, secret), words };
        fixture.run("admin", &owner.filled("register {name} --retain-for 1d"))?;
        fixture.run("admin", &owner.filled("register {name}-pool --pool --retain-for 1d"))?;
        fixture.run("admin", &owner.filled("route add {name}-route --to {name}"))?;
        owner.send_images(site)?;
        owner.begin_uploads(site)?;
        Ok(owner)
    }

    /// The request of the table, with this holder's credentials.
    pub fn request(&self, site: &Site, route: &Route) -> Request {
        let is_s3 = route.is_s3();
        let mut request = Request::new(if is_s3 { site.s3 } else { site.http }, &self.filled(route.line));
        request.body = self.filled(route.body);
        for (name, value) in route.headers.iter() {
            request.add_header(name, &self.filled(value));
        }
        if route.name == FORM {
            self.signer.fill_form(&mut request);
        } else if is_s3 {
            self.signer.presign(&mut request);
        } else if route.headers.iter().all(|(name, _)| *name != "Authorization") {
            request.add_header("Authorization", &self.filled("Bearer {token}"));
        }
        request
    }

    /// A request of HTTP without a body.
    pub fn with_token(&self, site: &Site, line: &'static str) -> Request {
        self.request(site, &Route::http(line))
    }

    fn send_images(&mut self, site: &Site) -> Result<(), Problem> {
        // Leases must not end while the test compares what the cluster has.
        self.ask(site, Route::http("PUT {pool}?lease_ms=600000"))?;
        for place in 1..=IMAGES {
            self.learn("{place}", format!("{place:016}"));
            let send = Route::http("POST /v1/images?{way},{name}-pool&name={place}.png").body("cat");
            let receipt = self.json(site, send)?;
            self.learn("{image}", text_of(&receipt["image"]));
            self.learn("{record}", receipt["record"].to_string());
            let lease = self.json(site, Route::http("PUT {pool}/leases/{place}?place={place}"))?;
            self.learn("{pool id}", format!("inbox={}", text_of(&lease["inbox"])));
        }
        let list = self.json(site, Route::http("GET {inbox}"))?;
        self.learn("{proof 5}", format!("proof={}", text_of(&list["images"][4]["proof"])));
        self.learn("{proof 6}", format!("proof={}", text_of(&list["images"][5]["proof"])));
        self.ask(site, Route::http("POST {inbox}/ack?{proof 5}"))?;
        self.learn("{inbox id}", format!("inbox={}", text_of(&list["inbox"])));
        let first = Route::http("POST /v1/images?{way}").headers(&[("Idempotency-Key", "{name}")]).body("dog");
        let receipt = self.json(site, first)?;
        self.learn("{keyed image}", text_of(&receipt["image"]));
        Ok(())
    }

    fn begin_uploads(&mut self, site: &Site) -> Result<(), Problem> {
        let created = self.ask(site, Route::http("POST /v1/uploads?{way}").headers(TUS_BEGIN))?;
        self.learn("{upload}", format!("/v1/{}", header(&created, "location")));
        for line in ["PUT {bucket}/a.png", "PUT {bucket}/b.png", "PUT {bucket}/c.png"] {
            self.ask(site, Route::s3(line).body("cat"))?;
        }
        self.ask(site, Route::s3("PUT {bucket}/folder/"))?;
        for word in ["{finished}", "{parts}"] {
            let begun = self.ask(site, Route::s3("POST {bucket}/large.png?uploads="))?;
            let text = String::from_utf8_lossy(&begun.body);
            let id = text.split("<UploadId>").nth(1).and_then(|rest| rest.split('<').next()).unwrap_or_default();
            self.learn("{parts}", format!("large.png?uploadId={id}"));
            self.learn(word, self.filled("{parts}"));
            let etag = header(&self.ask(site, Route::s3("PUT {bucket}/{parts}&partNumber=1").body("cat"))?, "etag");
            self.learn(
                "{list}",
                format!("<Complete><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></Complete>"),
            );
        }
        self.ask(site, Route::s3("POST {bucket}/{finished}").body("{list}")).map(drop)
    }

    fn ask(&self, site: &Site, route: Route) -> Result<Answer, Problem> {
        let answer = self.request(site, &route).send()?;
        ensure(answer.status < 300, || super::shown(&route, &answer)).map(|()| answer)
    }

    fn json(&self, site: &Site, route: Route) -> Result<Value, Problem> {
        serde_json::from_slice(&self.ask(site, route)?.body).map_err(problem(route.line))
    }

    fn learn(&mut self, word: &'static str, value: String) {
        self.words.retain(|(known, _)| *known != word);
        self.words.push((word, value));
    }

    fn filled(&self, text: &str) -> String {
        self.words.iter().fold(text.to_owned(), |text, (word, value)| text.replace(word, value))
    }
}

fn text_of(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn header(answer: &Answer, name: &str) -> String {
    answer.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap_or_default().to_owned()
}
