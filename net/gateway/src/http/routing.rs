//! Shows the cluster's routing rules, and what they have matched. `helio route` changes them.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use heliograph::RouteStatus;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::shared::description::labels_of;
use crate::shared::gateway::{Gateway, GatewayState};
use crate::shared::openapi::Name;
use crate::shared::problem::{Path, Problem};

pub fn routes() -> OpenApiRouter<Arc<Gateway>> {
    OpenApiRouter::new().routes(routes!(list_routes)).routes(routes!(show_route))
}

#[derive(Serialize, ToSchema)]
struct Routes {
    routes: Vec<Route>,
}

/// A name to which senders send. An image goes to the inboxes of all rules that it matches, once to each.
#[derive(Serialize, ToSchema)]
struct Route {
    name: String,
    /// Whether an inbox has the same name.
    has_inbox: bool,
    /// The key may only send to it, so its lists are empty and its numbers are 0.
    is_hidden: bool,
    /// The record that changed it last.
    revision: u64,
    rules: Vec<RouteRule>,
    /// The inboxes for an image that matches no rule. Without any, it is refused with 422.
    default: Vec<String>,
    /// Images that went to the default.
    defaulted: u64,
    /// The 1,024 that have sent last, by name.
    senders: Vec<RouteSender>,
}

/// An image must meet all conditions that are not null. In a pattern, `*` stands for any text.
#[derive(Serialize, ToSchema)]
struct RouteRule {
    number: u32,
    /// A pattern for the sender.
    #[schema(required = true)]
    sender: Option<String>,
    /// A pattern for the first sender.
    #[schema(required = true)]
    origin: Option<String>,
    /// A pattern for the whole path or file name.
    #[schema(required = true)]
    path: Option<String>,
    /// A pattern for the content type.
    #[schema(required = true)]
    content_type: Option<String>,
    labels: BTreeMap<String, String>,
    /// The file was modified then or later, in milliseconds since 1970.
    #[schema(required = true)]
    modified_since_ms: Option<i64>,
    /// The file was modified before then.
    #[schema(required = true)]
    modified_until_ms: Option<i64>,
    /// Its inboxes.
    to: Vec<String>,
    /// Accepted images that matched it.
    matched: u64,
    /// Those that it has missed only by letter case, since a rule for one of its inboxes was added or changed.
    case_misses: u64,
}

#[derive(Serialize, ToSchema)]
struct RouteSender {
    name: String,
    /// Its accepted images.
    images: u64,
    /// When the last one was accepted, in milliseconds since 1970.
    last_ms: u64,
}

/// List the routes that the key may read or send to, as one node knows them
#[utoipa::path(
    get, path = "/v1/routes", tag = "routes",
    responses((status = 200, description = "Routes by name.", body = Routes)),
)]
async fn list_routes(State(gateway): GatewayState, headers: HeaderMap) -> Result<Json<Routes>, Problem> {
    let caller = gateway.authenticate(&headers)?;
    let routes = caller.client()?.routes().await?;
    Ok(Json(Routes { routes: routes.into_iter().map(Route::from_status).collect() }))
}

/// Show one route, with everything that was confirmed before
#[utoipa::path(
    get, path = "/v1/routes/{name}", tag = "routes",
    params(("name" = Name, Path, description = "The route.")),
    responses((status = 200, description = "Its rules, counts and senders.", body = Route)),
)]
async fn show_route(
    State(gateway): GatewayState,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Result<Json<Route>, Problem> {
    let caller = gateway.authenticate(&headers)?;
    let Some(status) = caller.client()?.route(&name).await? else {
        let text = format!("'{name}' is no route that you may read or send to: /v1/routes lists those");
        return Err(Problem::new(StatusCode::NOT_FOUND, text));
    };
    Ok(Json(Route::from_status(status)))
}

impl Route {
    fn from_status(status: RouteStatus) -> Route {
        let sender =
            |own: heliograph::RouteSender| RouteSender { name: own.name, images: own.images, last_ms: own.last_ms };
        Route {
            name: status.route.name.clone(),
            has_inbox: status.has_inbox,
            is_hidden: status.is_hidden,
            revision: status.revision.0,
            rules: (0..status.route.rules.len()).map(|position| RouteRule::from_status(&status, position)).collect(),
            default: status.route.default.clone(),
            defaulted: status.defaulted,
            senders: status.senders.into_iter().map(sender).collect(),
        }
    }
}

impl RouteRule {
    fn from_status(status: &RouteStatus, position: usize) -> RouteRule {
        let rule = &status.route.rules[position];
        let pattern = |text: &str| if text.is_empty() { None } else { Some(text.to_owned()) };
        RouteRule {
            number: rule.number,
            sender: pattern(&rule.sender),
            origin: pattern(&rule.origin),
            path: pattern(&rule.path),
            content_type: pattern(&rule.content_type),
            labels: labels_of(&rule.labels),
            modified_since_ms: rule.modified_since_ms,
            modified_until_ms: rule.modified_until_ms,
            to: rule.to.clone(),
            matched: status.matched[position],
            case_misses: status.case_misses_of(position),
        }
    }
}
