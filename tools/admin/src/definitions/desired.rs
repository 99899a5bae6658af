//! Parses a file of definitions. It refuses every mistake that shows without a cluster.

// `[route.NAME]` has `default`, a list of inboxes. A rule has `to` and the conditions of `helio route add`; its times
// should name a time zone. A rule without a `number` is added unless the route has an equal one. The name of a table
// needs quotes if it contains `.` or `@`. A `[[key]]` only changes a key that was made before: the file cannot make
// one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use heliograph::{Route, RouteRule, Rules};
use proto::client::ClientRequest;
use proto::cluster_change::{ClusterChange, ClusterSettings};
use proto::grants::{Grant, KeyId};
use proto::ids::{ClusterId, RequestId};
use proto::limits::LINK_ADDRESSES_MAX;
use proto::links::is_remote;
use proto::name::{check_link_name, check_name, check_prefix, check_receiver, is_address};
use serde::Deserialize;
use toml::Spanned;

use super::current::{InboxDefinition, KeyDefinition, normalize_retention};
use super::table_reader::{DefinitionError, FieldError, Table, TableReader};
use crate::error::{ApplyError, Error};
use crate::inboxes::retention::RetentionArguments;
use crate::inboxes::rules::{RuleArguments, parse_duration};
use crate::routing::conditions::Conditions;
use crate::settings::SettingFlags;
use crate::text::utc_time;

/// The definitions that a file asks for. Each entry has the offset of its table in the file.
#[derive(Default)]
pub struct DesiredDefinitions {
    path: PathBuf,
    text: String,
    pub settings: ClusterSettings,
    pub retain_ms: Option<u64>,
    pub links: BTreeMap<String, DesiredLink>,
    pub inboxes: BTreeMap<String, DesiredInbox>,
    pub routes: BTreeMap<String, DesiredRoute>,
    pub keys: Vec<(usize, KeyDefinition)>,
}

pub struct DesiredLink {
    pub offset: usize,
    pub addresses: Vec<String>,
    pub cluster: Option<ClusterId>,
    pub image_bytes_max: Option<u64>,
    pub access: Option<PathBuf>,
}

pub struct DesiredInbox {
    pub offset: usize,
    pub is_pool: Option<bool>,
    order_by: Option<String>,
    pub seal: Option<String>,
    /// A change of the inbox's rules, not the complete set.
    rules: Rules,
    retention: RetentionArguments,
}

pub struct DesiredRoute {
    pub offset: usize,
    default: Option<Vec<String>>,
    /// A rule has the number 0 if the file gives it none.
    rules: Vec<RouteRule>,
}

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct Tables {
    settings: Table,
    link: BTreeMap<Spanned<String>, Table>,
    inbox: BTreeMap<Spanned<String>, Table>,
    route: BTreeMap<Spanned<String>, RouteTables>,
    key: Vec<Spanned<Table>>,
}

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct RouteTables {
    default: Option<Vec<String>>,
    rule: Vec<Spanned<Table>>,
}

impl DesiredDefinitions {
    pub fn parse(path: &Path, text: String) -> Result<DesiredDefinitions, Error> {
        let mut desired = DesiredDefinitions { path: path.to_owned(), text, ..DesiredDefinitions::default() };
        match desired.read() {
            Ok(()) => Ok(desired),
            Err(DefinitionError { offset, text }) => {
                Err(desired.error_at(offset, ApplyError::Invalid { reason: text }))
            }
        }
    }

    /// An error that names the file, and the line at this offset.
    pub fn error_at(&self, offset: usize, cause: impl Into<Error>) -> Error {
        let line = self.text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1;
        Error::AtLine { path: self.path.clone(), line, cause: Box::new(cause.into()) }
    }

    fn read(&mut self) -> Result<(), DefinitionError> {
        let tables: Tables = toml::from_str(&self.text).map_err(|error| DefinitionError {
            offset: error.span().map_or(0, |span| span.start),
            text: error.message().to_owned(),
        })?;
        let Tables { settings, link, inbox, route, key } = tables;
        if settings.is_empty() && link.is_empty() && inbox.is_empty() && route.is_empty() && key.is_empty() {
            return Err(DefinitionError {
                offset: 0,
                text: "it defines nothing: add a table such as [inbox.NAME]".to_owned(),
            });
        }
        let mut fields = TableReader::new(0, settings);
        self.retain_ms = fields.one("retain_for", |text| parse_duration(text).map_err(FieldError::Flag))?;
        fields.one("inbox_bytes_max", positive_size)?;
        self.settings = fields.flags::<SettingFlags>()?.change();
        fields.finish()?;
        for (name, table) in link {
            let link = DesiredLink::read(&name, table, self.path.parent().unwrap_or(Path::new("")))?;
            self.links.insert(name.into_inner(), link);
        }
        for (name, table) in inbox {
            let inbox = DesiredInbox::read(&name, table)?;
            self.inboxes.insert(name.into_inner(), inbox);
        }
        for (name, tables) in route {
            let route = DesiredRoute::read(&name, tables)?;
            self.routes.insert(name.into_inner(), route);
        }
        let mut ids = BTreeSet::new();
        for table in key {
            let offset = table.span().start;
            let key = read_key(TableReader::new(offset, table.into_inner()))?;
            if !ids.insert(key.grant.key) {
                return Err(DefinitionError { offset, text: "an earlier key has the same id: remove one".to_owned() });
            }
            self.keys.push((offset, key));
        }
        Ok(())
    }
}

impl DesiredLink {
    fn read(name: &Spanned<String>, table: Table, folder: &Path) -> Result<DesiredLink, DefinitionError> {
        let mut fields = TableReader::new(name.span().start, table);
        check_link_name(name.get_ref()).map_err(|error| fields.error(error))?;
        let check_address = |text: &str| if is_address(text) { Ok(()) } else { Err(FieldError::NotAddress) };
        let link = DesiredLink {
            offset: name.span().start,
            addresses: fields.list("addresses", check_address)?.unwrap_or_default(),
            cluster: fields.one("cluster", |text| hex(text).map(u128::from_be_bytes).map(ClusterId))?,
            image_bytes_max: fields.one("image_bytes_max", positive_size)?,
            access: fields.one("access", |text| {
                if text.contains('\n') { Err(FieldError::NotKeyPath) } else { Ok(folder.join(text)) }
            })?,
        };
        fields.finish()?;
        if !(1..=LINK_ADDRESSES_MAX).contains(&link.addresses.len()) {
            return Err(fields.error(format!("a link needs 1 to {LINK_ADDRESSES_MAX} `addresses`, as HOST:PORT")));
        }
        Ok(link)
    }
}

impl DesiredInbox {
    /// The inbox after this definition is applied. Its kind, order and public key cannot be pruned.
    pub fn applied_to(&self, before: &InboxDefinition, prunes: bool) -> InboxDefinition {
        let rules = if prunes { Rules::default() } else { before.rules };
        let retention = before.retention.filter(|_| !prunes);
        InboxDefinition {
            is_pool: self.is_pool.unwrap_or(before.is_pool),
            order_by: self.order_by.clone().unwrap_or_else(|| before.order_by.clone()),
            seal: self.seal.clone().unwrap_or_else(|| before.seal.clone()),
            rules: rules.changed_by(self.rules),
            retention: if self.retention.is_given() {
                normalize_retention(self.retention.applied_to(retention))
            } else {
                retention
            },
        }
    }

    fn read(name: &Spanned<String>, table: Table) -> Result<DesiredInbox, DefinitionError> {
        let mut fields = TableReader::new(name.span().start, table);
        check_receiver(name.get_ref()).map_err(|error| fields.error(error))?;
        let inbox = DesiredInbox {
            offset: name.span().start,
            is_pool: fields.flag("pool")?,
            order_by: fields
                .one("order_by", |text| check_name(text).map(|()| text.to_owned()).map_err(FieldError::Name))?,
            // The message must not repeat a private key that was pasted here.
            seal: fields.one("seal", |text| match seal::check_public(text) {
                Ok(()) => Ok(text.to_owned()),
                Err(_) => Err(FieldError::NotPublicKey),
            })?,
            rules: fields.flags::<RuleArguments>()?.change(),
            retention: fields.flags()?,
        };
        fields.finish()?;
        inbox.retention.check().map_err(|error| fields.error(error))?;
        let has_rules = inbox.is_pool.is_some()
            || inbox.order_by.is_some()
            || inbox.rules != Rules::default()
            || inbox.retention.is_given();
        if is_remote(name.get_ref()) && has_rules {
            return Err(fields.error("a receiver in another cluster has only `seal` here: set its rules there"));
        }
        Ok(inbox)
    }
}

impl DesiredRoute {
    /// The route after this definition is applied. A rule with a number replaces the rule of that number. Applying it
    /// twice changes nothing.
    pub fn applied_to(&self, before: &Route, has_inbox: bool, prunes: bool) -> Route {
        let mut route = before.clone();
        let mut named = BTreeSet::new();
        for rule in self.rules.iter().filter(|rule| rule.number > 0) {
            route.rules.retain(|own| own.number != rule.number);
            route.rules.push(rule.clone());
            route.last_number = route.last_number.max(rule.number);
            named.insert(rule.number);
        }
        route.rules.sort_by_key(|rule| rule.number);
        named.extend(self.rules.iter().filter(|rule| rule.number == 0).map(|rule| route.add(rule)));
        route.rules.retain(|rule| !prunes || named.contains(&rule.number));
        if let Some(default) = &self.default {
            route.default.clone_from(default);
        } else if prunes || *before == Route::new(&before.name) {
            route.default = if has_inbox { vec![route.name.clone()] } else { Vec::new() };
        }
        route
    }

    fn read(name: &Spanned<String>, tables: RouteTables) -> Result<DesiredRoute, DefinitionError> {
        let offset = name.span().start;
        check_name(name.get_ref()).map_err(|error| DefinitionError { offset, text: error.to_string() })?;
        let mut route = DesiredRoute { offset, default: tables.default, rules: Vec::new() };
        for table in tables.rule {
            let mut fields = TableReader::new(table.span().start, table.into_inner());
            let number = fields.one("number", |text| {
                text.parse().ok().filter(|number| *number > 0).ok_or(FieldError::NotRuleNumber)
            })?;
            let targets = fields.list("to", |name| Ok(check_receiver(name)?))?;
            let conditions: Conditions = fields.flags()?;
            fields.finish()?;
            let mut targets = targets.unwrap_or_default();
            if targets.is_empty() {
                return Err(fields.error("the rule has no target: add `to = [\"INBOX\"]`"));
            }
            if route.rules.iter().any(|rule| Some(rule.number) == number) {
                return Err(fields.error("an earlier rule has the same number: change it, or leave it out"));
            }
            // As `helio route add` does, so that another order makes no second rule.
            if number.is_none() {
                targets.sort_unstable();
            }
            let mut rule = conditions.rule(targets).map_err(|error| fields.error(error))?;
            rule.number = number.unwrap_or(0);
            route.rules.push(rule);
        }
        Ok(route)
    }
}

fn read_key(mut fields: TableReader) -> Result<KeyDefinition, DefinitionError> {
    let check_pattern = |text: &str| text.split('*').try_for_each(check_prefix).map_err(FieldError::Name);
    let name = fields.one("name", |text| check_name(text).map(|()| text.to_owned()).map_err(FieldError::Name))?;
    let id = fields.one("id", |text| hex(text).map(KeyId))?;
    let send_as = fields.list("send_as", check_pattern)?;
    let send_to = fields.list("send_to", check_pattern)?;
    let receive = fields.list("receive", check_pattern)?.unwrap_or_default();
    let read = fields.list("read", check_pattern)?.unwrap_or_default();
    let may_audit = fields.flag("audit")? == Some(true);
    let administer = fields.flag("admin")? == Some(true);
    let until_ms = fields.one("expires", |text| Ok(utc_time::parse(text)?.max(1)))?.unwrap_or(0);
    let is_restricted = fields.flag("no_manage")? == Some(true);
    let is_revoked = fields.flag("revoked")? == Some(true);
    fields.finish()?;
    let Some((name, key)) = name.zip(id) else {
        return Err(fields.error("a key needs `name` and `id`: `helio definitions export` shows them"));
    };
    if is_revoked {
        return Ok(KeyDefinition { grant: Grant { name, ..Grant::revoked(key) }, is_restricted: false });
    }
    // The same defaults as `helio keys client` has.
    let sends = send_as.iter().chain(&send_to).any(|patterns| !patterns.is_empty());
    let default = |pattern: &str| if sends { vec![pattern.to_owned()] } else { Vec::new() };
    let send_as = send_as.unwrap_or_else(|| default(&name));
    let send_to = send_to.unwrap_or_else(|| default("*"));
    let grant = Grant { key, name, send_as, send_to, receive, administer, until_ms }.with_reading(&read, may_audit);
    // The cluster would take that for a revocation, which cannot be undone.
    if grant.is_revoked() {
        return Err(
            fields.error("the key has no rights: add `send_to`, `receive`, `read`, `admin` or `revoked = true`")
        );
    }
    if administer && is_restricted {
        return Err(fields.error("`admin` and `no_manage` contradict each other: remove one"));
    }
    let request = ClientRequest::ChangeCluster { request: RequestId(1), change: ClusterChange::Grant(grant.clone()) };
    request.check().map_err(|error| fields.error(error))?;
    Ok(KeyDefinition { grant, is_restricted })
}

fn positive_size(text: &str) -> Result<u64, FieldError> {
    match proto::units::size(text).map_err(FieldError::Flag)? {
        0 => Err(FieldError::Zero),
        bytes => Ok(bytes),
    }
}

fn hex<const BYTES: usize>(text: &str) -> Result<[u8; BYTES], FieldError> {
    let mut bytes = [0; BYTES];
    hex::decode_to_slice(text, &mut bytes).map_err(|_| FieldError::NotHex { digits: 2 * BYTES })?;
    Ok(bytes)
}
