//! Validation of routes and their changes.

use super::{CheckError, client_name, length, range, receiver_names};
use crate::description::Details;
use crate::limits::{CONTENT_TYPE_BYTES_MAX, INTERNAL_NAME_BYTES_MAX, PATH_BYTES_MAX, RECEIVERS_MAX};
use crate::routes::{ROUTE_BYTES_MAX, ROUTE_SENDERS_MAX, RULES_MAX, Route, RouteRule, RouteStatus, Routed};

impl Route {
    /// Validates the route and its rules.
    pub fn check(&self) -> Result<(), CheckError> {
        client_name("name", &self.name)?;
        length("rules", self.rules.len(), 0, RULES_MAX)?;
        length("targets of all rules", self.targets().count(), 0, RECEIVERS_MAX)?;
        length("bytes of all rules", self.bytes(), 0, ROUTE_BYTES_MAX)?;
        let mut previous = 0;
        for rule in &self.rules {
            range("the number of a rule", rule.number.into(), previous + 1, self.last_number.into())?;
            previous = rule.number.into();
            rule.check()?;
        }
        if self.default.is_empty() { Ok(()) } else { receiver_names(&self.default, false) }
    }
}

impl RouteRule {
    fn check(&self) -> Result<(), CheckError> {
        length("sender", self.sender.len(), 0, INTERNAL_NAME_BYTES_MAX)?;
        length("origin", self.origin.len(), 0, INTERNAL_NAME_BYTES_MAX)?;
        length("path", self.path.len(), 0, PATH_BYTES_MAX)?;
        length("content_type", self.content_type.len(), 0, CONTENT_TYPE_BYTES_MAX)?;
        let others = self.labels.labels().map(|(key, _)| key).fold(self.labels.clone(), Details::without_label);
        range("details other than labels", (!others.is_empty()).into(), 0, 0)?;
        receiver_names(&self.to, false)
    }
}

impl RouteStatus {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        self.route.check()?;
        length("matched", self.matched.len(), self.route.rules.len(), self.route.rules.len())?;
        length("case_misses", self.case_misses.len(), 0, self.route.rules.len())?;
        length("senders", self.senders.len(), 0, ROUTE_SENDERS_MAX)
    }
}

impl Routed {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        length("case_misses", self.case_misses.len(), 0, RECEIVERS_MAX)?;
        receiver_names(&self.names, false).and(length("matched", self.matched.len(), 0, RECEIVERS_MAX))
    }
}
