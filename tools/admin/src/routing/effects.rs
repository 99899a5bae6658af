//! What the rules of a route mean together: whether images are refused, and what an inbox of the same name still gets.

use heliograph::{Route, RouteRule, RouteStatus};

use crate::text::utc_time::{age, now_ms};

/// Whether `wide` certainly matches every image that `narrow` matches.
pub fn covers(wide: &RouteRule, narrow: &RouteRule) -> bool {
    let admits = |wide: &str, narrow: &str| wide.is_empty() || wide == "*" || wide == narrow;
    admits(&wide.sender, &narrow.sender)
        && admits(&wide.origin, &narrow.origin)
        && admits(&wide.path, &narrow.path)
        && (wide.content_type.is_empty() || wide.content_type == narrow.content_type)
        && narrow.labels.has_exact_labels_of(&wide.labels)
        && wide.modified_since_ms.is_none_or(|ms| narrow.modified_since_ms == Some(ms))
        && wide.modified_until_ms.is_none_or(|ms| narrow.modified_until_ms == Some(ms))
}

/// Whether some images have nowhere to go.
pub fn may_refuse(route: &Route) -> bool {
    route.default.is_empty() && !route.rules.iter().any(RouteRule::is_unconditional)
}

/// What the user should know about a route, each with its remedy.
pub fn remarks(route: &Route, has_inbox: bool) -> Vec<String> {
    let name = &route.name;
    let mut remarks = Vec::new();
    if has_inbox {
        remarks.push(share_of_inbox(route));
    }
    if may_refuse(route) {
        remarks.push(format!(
            "Images that match no rule are refused. `helio route add {name} --default --to INBOX` takes them."
        ));
    }
    if let Some(rule) = route.rules.iter().find(|rule| rule.is_unconditional())
        && route.default.iter().any(|target| target != name)
    {
        remarks.push(format!("The default is not used while rule {} matches every image.", rule.number));
    }
    remarks
}

fn share_of_inbox(route: &Route) -> String {
    let name = &route.name;
    let own: Vec<&RouteRule> = route.rules.iter().filter(|rule| rule.to.contains(name)).collect();
    let gets_rest = route.default.contains(name) && !route.rules.iter().any(RouteRule::is_unconditional);
    if own.iter().any(|rule| rule.is_unconditional()) || gets_rest && own.len() == route.rules.len() {
        return format!("The inbox '{name}' still gets every image.");
    }
    let mut ways: Vec<String> = own.iter().map(|rule| format!("rule {}", rule.number)).collect();
    if gets_rest {
        ways.push("no rule".to_owned());
    }
    let share = if ways.is_empty() {
        "NO new images".to_owned()
    } else {
        format!("only the images that match {}", ways.join(" or "))
    };
    format!("The inbox '{name}' gets {share}. `helio route add {name} --to {name}` gives it all of them.")
}

/// The reason to ask first if `Client::would_starve` is true.
pub fn starvation_warning(name: &str) -> String {
    format!("the inbox '{name}' would get no new images")
}

/// Why senders may be refused after the change who were not before.
pub fn risk(before: &RouteStatus, after: &Route) -> Option<String> {
    let is_covered = |rule| after.rules.iter().any(|left| covers(left, rule));
    if !may_refuse(after) || before.route.default.is_empty() && before.route.rules.iter().all(is_covered) {
        return None;
    }
    let usage = match before.senders.iter().max_by_key(|sender| sender.last_ms) {
        Some(sender) => format!("{} sent to it {} ago", sender.name, age(now_ms().saturating_sub(sender.last_ms))),
        None if before.has_inbox => "the inbox of that name may have senders".to_owned(),
        None => return None,
    };
    let images = if after.rules.is_empty() { "every image" } else { "images that match no remaining rule" };
    Some(format!("'{}' would refuse {images}, and {usage}", after.name))
}
