//! What a caller's key allows, and tokens for administrators, whose key files have none.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use client::credentials::TOKEN_BYTES;
use client::{Client, ClientError, Credentials, KeySource, Options};
use proto::grants::{Grant, KeyId};
use proto::members::ClusterChange;
use ring::digest::{SHA256, digest};
use serde::Serialize;
use tokio::sync::Semaphore;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::blocking::blocking;
use crate::door::{Door, Shared};
use crate::guard;
use crate::limits::{ADMISSION_PATIENCE, KEY_FILE_BYTES_MAX, SIGN_IN_LIFE, SIGN_INS_MAX};
use crate::problem::{Notes, Problem};
use crate::send::Content;

/// Under this name, `helio keys list` shows the tokens that are made here.
const NAME: &str = "console-sign-in";

static SIGN_INS: Semaphore = Semaphore::const_new(SIGN_INS_MAX);

/// The routes of this file.
pub fn routes() -> OpenApiRouter<Arc<Door>> {
    OpenApiRouter::new().routes(routes!(rights)).routes(routes!(sign_in, sign_out))
}

/// In patterns, * stands for any characters.
#[derive(Serialize, ToSchema)]
struct Rights {
    /// Whether the cluster asks for keys.
    has_keys: bool,
    /// It may do everything. The other fields are then empty.
    administer: bool,
    /// Whose key it is.
    name: String,
    /// Patterns of names under which it may send.
    send_as: Vec<String>,
    /// Patterns of names to which it may send.
    send_to: Vec<String>,
    /// Patterns of names whose inboxes it may read.
    receive: Vec<String>,
}

/// What the caller's key allows
#[utoipa::path(get, path = "/v1/rights", tag = "keys", responses((status = 200, description = "Its rights.", body = Rights)))]
async fn rights(State(door): Shared, headers: HeaderMap) -> Result<Json<Rights>, Problem> {
    let caller = door.callers.of(guard::token(&headers)?)?;
    let has_keys = caller.has_key();
    let grant = if has_keys { caller.ask_in_turn(Client::status).await?.grant } else { None };
    let administer = grant.is_none();
    let Grant { name, send_as, send_to, receive, .. } = grant.unwrap_or_default();
    Ok(Json(Rights { has_keys, administer, name, send_as, send_to, receive }))
}

/// A token that may do everything, for some hours.
#[derive(Serialize, ToSchema)]
pub struct ConsoleToken {
    /// 64 hex digits.
    pub token: String,
    /// When it expires, in milliseconds since 1970.
    pub until_ms: u64,
}

impl ConsoleToken {
    /// Asks the cluster for a new one, with an administrator's client. Those that have expired are revoked, so that it may forget them.
    pub fn make(administrator: &mut Client) -> Result<ConsoleToken, ClientError> {
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64);
        for expired in administrator.grants()?.iter().filter(|grant| is_made_here(grant) && grant.until_ms < now_ms) {
            administrator.change_cluster(ClusterChange::Revoke(expired.key))?;
        }
        let mut secret = [0; TOKEN_BYTES];
        getrandom::fill(&mut secret).expect("Linux has random numbers");
        let (token, until_ms) =
            (secret.map(|byte| format!("{byte:02x}")).concat(), now_ms + SIGN_IN_LIFE.as_millis() as u64);
        let grant = Grant { key: id_of(&token), name: NAME.to_owned(), administer: true, until_ms, ..Grant::default() };
        administrator.change_cluster(ClusterChange::Grant(grant))?;
        Ok(ConsoleToken { token, until_ms })
    }

    /// Ends it before its time.
    pub fn revoke(&self, administrator: &mut Client) -> Result<(), ClientError> {
        administrator.change_cluster(ClusterChange::Revoke(id_of(&self.token)))
    }
}

/// Exchange an administrator's key file for a token that lasts 12 hours
///
/// The gateway connects to the cluster with that key once, and does not keep it.
#[utoipa::path(
    post, path = "/v1/sign-in", tag = "keys", security(()),
    request_body(description = "The file admin.pem.", content((String = "text/plain"))),
    responses((status = 201, description = "The token.", body = ConsoleToken)),
)]
async fn sign_in(
    State(door): Shared,
    notes: Notes,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<ConsoleToken>), Problem> {
    if door.options.key.is_none() {
        return Err(Problem::new(StatusCode::NOT_FOUND, "this cluster has no keys, so nobody needs to sign in"));
    }
    let too_large = |bytes_max| Problem::bad(format!("a key file has at most {bytes_max} bytes: send admin.pem"));
    let (mut content, mut text) =
        (Content::open((&headers, body), (KEY_FILE_BYTES_MAX, too_large), &notes)?, Vec::new());
    while let Some(piece) = content.next().await? {
        text.extend_from_slice(&piece);
    }
    let text = String::from_utf8_lossy(&text);
    if Credentials::parse(&text).map_err(Problem::bad)?.certificate().is_none() {
        return Err(Problem::bad("this is a client's key file: send its token as `Authorization: Bearer TOKEN`"));
    }
    let busy = |_| Problem::new(StatusCode::SERVICE_UNAVAILABLE, "too many are signing in here; try again");
    let turn = SIGN_INS.try_acquire().map_err(busy)?;
    let options =
        Options { key: Some(KeySource::Text(text.into())), deadline: Some(ADMISSION_PATIENCE), ..door.options.clone() };
    let make = move || {
        let _turn = turn;
        ConsoleToken::make(&mut Client::new(options)?)
    };
    Ok((StatusCode::CREATED, Json(blocking(make).await?.map_err(|error| Problem::from(error).within("signing in"))?)))
}

#[derive(Serialize, ToSchema)]
struct SignedOut {
    /// Whether the token was one from signing in. Any other stays valid.
    is_revoked: bool,
}

/// Revoke the caller's token, if it is from signing in
#[utoipa::path(delete, path = "/v1/sign-in", tag = "keys", responses((status = 200, description = "What happened.", body = SignedOut)))]
async fn sign_out(State(door): Shared, headers: HeaderMap) -> Result<Json<SignedOut>, Problem> {
    let token = guard::token(&headers)?;
    let caller = door.callers.of(token.clone())?;
    let Some(key) = token.filter(|_| caller.has_key()).as_deref().map(id_of) else {
        return Ok(Json(SignedOut { is_revoked: false }));
    };
    let is_own = move |client: &mut Client| {
        Ok(client.status()?.grant.is_none()
            && client.grants()?.iter().any(|grant| grant.key == key && is_made_here(grant)))
    };
    let is_revoked = caller.ask_in_turn(is_own).await?;
    if is_revoked {
        match caller.ask_in_turn(move |client| client.change_cluster(ClusterChange::Revoke(key))).await {
            // The revocation may close the connection before it is answered.
            Err(problem) if problem.status != StatusCode::FORBIDDEN => return Err(problem),
            _ => {}
        }
    }
    Ok(Json(SignedOut { is_revoked }))
}

fn is_made_here(grant: &Grant) -> bool {
    grant.name == NAME && grant.administer && grant.until_ms > 0
}

/// By what the cluster knows a token of hex digits.
fn id_of(token: &str) -> KeyId {
    let byte = |at| u8::from_str_radix(&token[at..at + 2], 16).expect("a token has hex digits");
    let secret: Vec<u8> = (0..2 * TOKEN_BYTES).step_by(2).map(byte).collect();
    KeyId(digest(&SHA256, &secret).as_ref().try_into().expect("SHA-256 has 32 bytes"))
}
