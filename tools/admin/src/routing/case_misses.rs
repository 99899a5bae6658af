//! Rules that miss images only by letter case, for `helio status` and `helio route list`.

use heliograph::{RouteRule, RouteStatus};
use serde_json::{Value, json};

use super::routes::conditions;
use crate::text::numbers::counted;

pub struct CaseMiss<'a> {
    route: &'a str,
    rule: &'a RouteRule,
    images: u64,
}

impl CaseMiss<'_> {
    pub fn all_of(status: &RouteStatus) -> impl Iterator<Item = CaseMiss<'_>> {
        let counts = status.route.rules.iter().zip(&status.case_misses).filter(|(_, images)| **images > 0);
        counts.map(|(rule, &images)| CaseMiss { route: &status.route.name, rule, images })
    }

    pub fn text(&self) -> String {
        format!(
            "rule {} of the route {} ({}) has missed {} only by letter case: add a rule with their spelling, and \
             send them there with `helio replay --before-route`",
            self.rule.number,
            self.route,
            conditions(self.rule),
            counted(self.images, "image")
        )
    }

    pub fn json(&self) -> Value {
        json!({ "route": self.route, "rule": self.rule.number, "images": self.images })
    }
}
