//! The calls of a `Client` about routes. A `Sender` needs none: it sends to a route as to an inbox.

use heliograph_macros::blocking;
use proto::ids::LogIndex;
use proto::name::check_name;
use proto::refusal::Refusal;
use proto::routes::{Route, RouteChange, RoutePage, RouteStatus};

use crate::administering::client::{AsyncClient, Client, mismatched_reply};
use crate::administering::session::{Rpc, RpcReply};
use crate::error::ClientError;

/// How often a change is retried after a concurrent one (compare-and-swap).
const TRIES_MAX: usize = 200;

#[blocking(Client)]
impl AsyncClient {
    /// The routes that the key may read or send to, as one of the nodes knows them. That costs no record.
    pub async fn routes(&mut self) -> Result<Vec<RouteStatus>, ClientError> {
        let mut routes = Vec::new();
        let mut first = String::new();
        loop {
            let page = self.route_page(&first, false).await?;
            routes.extend(page.routes);
            if page.next <= first {
                return Ok(routes);
            }
            first = page.next;
        }
    }

    /// The route of this name, by a linearizable read: it reflects every change that was confirmed before the call.
    pub async fn route(&mut self, name: &str) -> Result<Option<RouteStatus>, ClientError> {
        Ok(self.route_and_revision(name).await?.0)
    }

    /// With an administrator's key: changes a route in one step, or makes it. Images that are accepted afterwards
    /// follow the new rules. A new route that takes the name of an inbox gets that as its default, unless it has one. A
    /// change after which that inbox would get no images is refused: see `divert_route`.
    ///
    /// `change` may be called again, also on its own result, which it should then leave as it is. If it leaves a new
    /// route empty, none is made.
    ///
    /// ```no_run
    /// # use heliograph::{Client, Options, RouteRule};
    /// let mut client = Client::new(Options::new(["127.0.0.1:7400"]))?;
    /// client.change_route("line", |route| _ = route.add(&RouteRule::to(["archive", "detect"])))?;
    /// # Ok::<(), heliograph::ClientError>(())
    /// ```
    pub async fn change_route(&mut self, name: &str, mut change: impl FnMut(&mut Route)) -> Result<(), ClientError> {
        self.replace_route(name, false, |known| changed(name, known, &mut change)).await
    }

    /// As `change_route`, but the inbox of the route's name may be left without new images.
    pub async fn divert_route(&mut self, name: &str, mut change: impl FnMut(&mut Route)) -> Result<(), ClientError> {
        self.replace_route(name, true, |known| changed(name, known, &mut change)).await
    }

    /// Whether changing a route to `wanted` would leave the inbox of its name without the new images that it gets now.
    #[doc(hidden)]
    pub async fn would_starve(&mut self, known: Option<&RouteStatus>, wanted: &Route) -> Result<bool, ClientError> {
        if let Some(known) = known {
            return Ok(known.has_inbox && known.route.feeds_own_inbox() && !wanted.feeds_own_inbox());
        }
        let mut wanted = wanted.clone();
        if wanted.default.is_empty() {
            wanted.default.push(wanted.name.clone());
        }
        if wanted.feeds_own_inbox() {
            return Ok(false);
        }
        match self.inbox(&wanted.name).await {
            // Another client may have made the route meanwhile. That then shows as an unused inbox.
            Ok(_) => Ok(self.route(&wanted.name).await?.is_none_or(|known| known.has_inbox)),
            // A key that may not look at an inbox may change no route either.
            Err(ClientError::Refused { refusal: Refusal::UnknownReceiver | Refusal::NotPermitted, .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// With an administrator's key: removes a route, if there is one. An inbox of its name gets the images again.
    pub async fn remove_route(&mut self, name: &str) -> Result<(), ClientError> {
        self.replace_route(name, true, |_| None).await
    }

    async fn replace_route(
        &mut self,
        name: &str,
        may_starve: bool,
        mut make: impl FnMut(Option<&Route>) -> Option<Route>,
    ) -> Result<(), ClientError> {
        for _ in 0..TRIES_MAX {
            let (known, revision) = self.route_and_revision(name).await?;
            // Sent even if nothing changes: a key without the right sees no route, and must be refused.
            let wanted = make(known.as_ref().map(|known| &*known.route));
            if !may_starve
                && let Some(wanted) = &wanted
                && self.would_starve(known.as_ref(), wanted).await?
            {
                let text = format!(
                    "the inbox '{name}' would get no new images: name it among the targets, or call `divert_route`"
                );
                return Err(ClientError::Refused { refusal: Refusal::BadRequest, text });
            }
            let change = RouteChange {
                revision,
                is_removed: wanted.is_none(),
                route: wanted.unwrap_or_else(|| Route::new(name)).into(),
            };
            let RpcReply::InboxChanged(changed) = self.ask("changing the route", Rpc::ChangeRoute(change)).await?
            else {
                mismatched_reply()
            };
            if !changed.is_unfinished {
                return Ok(());
            }
        }
        Err(ClientError::Refused {
            refusal: Refusal::Busy,
            text: "others keep changing the routes; try again".to_owned(),
        })
    }

    async fn route_and_revision(&mut self, name: &str) -> Result<(Option<RouteStatus>, LogIndex), ClientError> {
        check_name(name).map_err(|reason| ClientError::NameInvalid { name: name.to_owned(), reason })?;
        let page = self.route_page(name, true).await?;
        Ok((page.routes.into_iter().find(|status| status.route.name == name), page.revision))
    }

    async fn route_page(&mut self, first: &str, is_fresh: bool) -> Result<RoutePage, ClientError> {
        let RpcReply::Routes(page) = self.ask("listing routes", Rpc::Routes(first.to_owned(), is_fresh)).await? else {
            mismatched_reply()
        };
        Ok(page)
    }
}

/// `None` if the change leaves a new route empty.
fn changed(name: &str, known: Option<&Route>, change: impl FnOnce(&mut Route)) -> Option<Route> {
    let mut route = known.cloned().unwrap_or_else(|| Route::new(name));
    change(&mut route);
    name.clone_into(&mut route.name);
    if known.is_some() || route.targets().next().is_some() { Some(route) } else { None }
}
