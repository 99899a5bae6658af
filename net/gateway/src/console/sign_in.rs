//! Signing in to and out of the console, and showing what a key allows.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use heliograph::{AsyncClient, Client, ClientError, Credentials, KeySource, Options, SignInKey, clock};
use proto::cluster_change::ClusterChange;
use proto::grants::Grant;
use proto::key_restrictions::{SIGN_IN_MS, SIGN_IN_NAME};
use proto::refusal::Refusal;
use proto::time::millis;
use serde::Serialize;
use tokio::sync::Semaphore;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::shared::body::content::RequestBody;
use crate::shared::body::unused::UnusedBody;
use crate::shared::callers;
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::limits::{KEY_CHECK_TIMEOUT, KEY_FILE_BYTES_MAX, SIGN_INS_MAX};
use crate::shared::problem::{Notes, Problem};

static SIGN_INS: Semaphore = Semaphore::const_new(SIGN_INS_MAX);

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(rights)).routes(routes!(sign_in, sign_out)).routes(routes!(redeem))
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
    /// Patterns of names for which it may receive.
    receive: Vec<String>,
    /// Patterns of further names, whose images it may only search, view and download.
    read: Vec<String>,
    /// Whether it may read the audit trail.
    audit: bool,
}

/// What the caller's key allows
#[utoipa::path(get, path = "/v1/rights", tag = "keys", responses((status = 200, description = "Its rights.", body = Rights)))]
async fn rights(State(gateway): GatewayState, headers: HeaderMap) -> Result<Json<Rights>, Problem> {
    let caller = gateway.authenticate(&headers)?;
    let has_keys = caller.has_key();
    let grant = if has_keys { caller.status().await?.grant } else { None };
    let administer = grant.is_none();
    let grant = grant.unwrap_or_default();
    let receive = grant.receiving().map(str::to_owned).collect();
    let read = grant.reading().map(str::to_owned).collect();
    let audit = grant.may_audit();
    let Grant { name, send_as, send_to, .. } = grant;
    Ok(Json(Rights { has_keys, administer, name, send_as, send_to, receive, read, audit }))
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
    /// Asks the cluster for a new token, with an administrator's client. Expired tokens are revoked, so that the
    /// cluster can forget them.
    pub fn make(administrator: &mut Client) -> Result<ConsoleToken, ClientError> {
        administrator.block_on(ConsoleToken::request)
    }

    async fn request(administrator: &mut AsyncClient) -> Result<ConsoleToken, ClientError> {
        let now_ms = millis(clock::since_epoch());
        for expired in
            administrator.grants().await?.iter().filter(|grant| is_made_here(grant) && grant.until_ms < now_ms)
        {
            administrator.change_cluster(ClusterChange::Revoke(expired.key)).await?;
        }
        let token = SignInKey::random();
        let until_ms = now_ms + SIGN_IN_MS;
        match administrator.sign_in(&token).await {
            // Without keys, a token cannot depend on its maker.
            Err(ClientError::Refused { refusal: Refusal::NotPermitted, .. }) => {
                let name = SIGN_IN_NAME.to_owned();
                let grant = Grant { key: token.id(), name, administer: true, until_ms, ..Grant::default() };
                administrator.change_cluster(ClusterChange::Grant(grant)).await?;
            }
            signed_in => signed_in?,
        }
        Ok(ConsoleToken { token: token.reveal(), until_ms })
    }

    /// Revokes the token before it expires.
    pub fn revoke(&self, administrator: &mut Client) -> Result<(), ClientError> {
        let invalid =
            || ClientError::Refused { refusal: Refusal::BadRequest, text: "a token has 64 hex digits".to_owned() };
        let token = SignInKey::parse(&self.token).ok_or_else(invalid)?;
        administrator.change_cluster(ClusterChange::Revoke(token.id()))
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
    State(gateway): GatewayState,
    notes: Notes,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<ConsoleToken>), Problem> {
    if gateway.options.key.is_none() {
        return Err(without_keys());
    }
    let too_large = |bytes_max| Problem::bad(format!("a key file has at most {bytes_max} bytes: send admin.pem"));
    let mut content = RequestBody::open(&headers, body, KEY_FILE_BYTES_MAX, too_large, &notes)?;
    let mut text = Vec::new();
    while let Some(piece) = content.next().await? {
        text.extend_from_slice(&piece);
    }
    let text = String::from_utf8_lossy(&text);
    if Credentials::parse(&text).map_err(Problem::bad)?.certificate().is_none() {
        return Err(Problem::bad("this is a client's key file: send its token as `Authorization: Bearer TOKEN`"));
    }
    let busy = |_| Problem::new(StatusCode::SERVICE_UNAVAILABLE, "too many are signing in here; try again");
    let _permit = SIGN_INS.try_acquire().map_err(busy)?;
    let options = Options {
        key: Some(KeySource::Text(text.into())),
        deadline: Some(KEY_CHECK_TIMEOUT),
        ..gateway.options.clone()
    };
    let made = async { ConsoleToken::request(&mut AsyncClient::new(options)?).await };
    Ok((StatusCode::CREATED, Json(made.await.map_err(|error| Problem::from(error).context("signing in"))?)))
}

#[derive(Serialize, ToSchema)]
struct Redeemed {
    /// 64 hex digits. It has the rights of the key that made the link.
    token: String,
}

/// Exchange the code of a sign-in link for a token
///
/// Send the code in place of a token. It works once.
#[utoipa::path(post, path = "/v1/sign-in/link", tag = "keys", responses((status = 201, description = "The token.", body = Redeemed)))]
async fn redeem(
    State(gateway): GatewayState,
    headers: HeaderMap,
    _: UnusedBody,
) -> Result<(StatusCode, Json<Redeemed>), Problem> {
    let link = gateway.authenticate(&headers)?;
    if !link.has_key() {
        return Err(without_keys());
    }
    // Every key but that of a sign-in link may ask for the status.
    if if_permitted(link.status().await)?.is_some() {
        return Err(Problem::bad("this is a token, not the code of a link: use it as it is"));
    }
    let key = SignInKey::random();
    let token = key.reveal();
    if if_permitted(link.client()?.redeem_sign_in_link(&key).await.map_err(Problem::from))?.is_none() {
        // The link has ended, perhaps by this very request.
        let status = gateway.callers.get(Some(token.clone()))?.status().await;
        let text = "this link was used before, or has ended: `helio console` prints a new one";
        if_permitted(status)?.ok_or_else(|| Problem::new(StatusCode::FORBIDDEN, text))?;
    }
    Ok((StatusCode::CREATED, Json(Redeemed { token })))
}

#[derive(Serialize, ToSchema)]
struct SignedOut {
    /// Whether the token was one from signing in. Any other stays valid.
    is_revoked: bool,
}

/// Revoke the caller's token, if it is from signing in
#[utoipa::path(delete, path = "/v1/sign-in", tag = "keys", responses((status = 200, description = "What happened.", body = SignedOut)))]
async fn sign_out(State(gateway): GatewayState, headers: HeaderMap) -> Result<Json<SignedOut>, Problem> {
    let token = callers::token(&headers)?;
    let caller = gateway.callers.get(token.clone())?;
    let key = if caller.has_key() { token.as_deref().and_then(SignInKey::parse) } else { None };
    let Some(key) = key else {
        return Ok(Json(SignedOut { is_revoked: false }));
    };
    let grant = caller.status().await?.grant;
    let mut client = caller.client()?;
    let end = async {
        match grant {
            // The grant never expires, so it is from a key file. This answer needs no leader.
            Some(Grant { until_ms: 0, .. }) => Ok(false),
            None if client.grants().await?.iter().any(|grant| grant.key == key.id() && is_made_here(grant)) => {
                client.change_cluster(ClusterChange::Revoke(key.id())).await.map(|()| true)
            }
            _ => client.sign_out(&key).await,
        }
    };
    // The revocation may close the connection before it is answered.
    let is_revoked = if_permitted(end.await.map_err(Problem::from))?.unwrap_or(true);
    Ok(Json(SignedOut { is_revoked }))
}

/// `None` if the cluster refused the key.
fn if_permitted<T>(answer: Result<T, Problem>) -> Result<Option<T>, Problem> {
    match answer {
        Err(problem) if problem.status == StatusCode::FORBIDDEN => Ok(None),
        answer => answer.map(Some),
    }
}

fn without_keys() -> Problem {
    Problem::new(StatusCode::NOT_FOUND, "this cluster has no keys, so nobody needs to sign in")
}

fn is_made_here(grant: &Grant) -> bool {
    grant.name == SIGN_IN_NAME && grant.administer && grant.until_ms > 0
}
