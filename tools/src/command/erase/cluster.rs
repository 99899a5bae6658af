//! The part of an erasure that happens in the cluster.

use std::collections::BTreeSet;

use admin::access::connect::{self, Watch};
use admin::inboxes::filters;
use admin::inboxes::relatives::Traits;
use client::file_name::printable;
use client::{Client, Erasure, Query};
use terminal::exit::{Cause, Failure};
use terminal::steps::Steps;
use terminal::table::counted;

use super::arguments::EraseArguments;
use super::report::{self, ArchiveReport, Report};
use crate::arguments::reference::Reference;

/// Images with one path that a command takes.
const IMAGES_MAX: usize = 10_000;

/// An erasure that is planned.
pub struct InCluster {
    pub client: Client,
    pub erasure: Erasure,
    watch: Watch,
    query: Option<Query>,
    sealed: Vec<String>, // the inboxes whose images the filters cannot see
    traits: Traits,
}

impl InCluster {
    /// The caller asks for consent.
    pub fn search(arguments: &EraseArguments, mut query: Query) -> Result<InCluster, Failure> {
        let (watch, mut client) = connect::watched(&arguments.nodes)?;
        if !arguments.everywhere {
            query.inbox = client.inbox(&query.name)?.inbox;
        }
        let sealed = filters::explain(&mut client, &query)?;
        let erasure = client.plan_erasure(&query, arguments.reach())?;
        for (name, places) in report::places_by_inbox(&erasure) {
            note!("{name}: {}", counted(places, "image"));
        }
        let traits = Traits::of(&mut client, &erasure)?;
        Ok(InCluster { client, erasure, watch, query: Some(query), sealed, traits })
    }

    pub fn ask_about_image(arguments: &EraseArguments) -> Result<InCluster, Failure> {
        let (watch, mut client) = connect::watched(&arguments.nodes)?;
        let erasure = plan_image(&mut client, arguments)?;
        let traits = Traits::of(&mut client, &erasure)?;
        Ok(InCluster { client, erasure, watch, query: None, sealed: Vec::new(), traits })
    }

    /// Also erases these images.
    #[cfg(feature = "engine")]
    pub fn add(
        &mut self,
        mut images: Vec<client::FoundImage>,
        arguments: &EraseArguments,
        order: &str,
    ) -> Result<(), Failure> {
        images.extend(self.erasure.images().cloned());
        self.erasure = self.client.plan_erasure_of(&images, order, arguments.reach())?;
        self.traits = Traits::of(&mut self.client, &self.erasure)?;
        Ok(())
    }

    pub fn carry_out(&mut self) -> Result<(), Failure> {
        let all = self.erasure.left();
        let mut steps = Steps::new(all, "image", "erased");
        while self.erasure.left() > 0 {
            if let Err(failure) = self.client.continue_erasure(&mut self.erasure).map_err(Failure::from) {
                let left = counted(self.erasure.left(), "image");
                return Err(Failure::new(
                    failure.cause,
                    format!("{failure}; up to {left} left: the same command continues"),
                ));
            }
            self.watch.on_news();
            steps.show(all.saturating_sub(self.erasure.left()));
        }
        Ok(())
    }

    /// Fails if a place stays.
    pub fn report(self, arguments: &EraseArguments, archives: &[ArchiveReport]) -> Result<(), Failure> {
        let InCluster { mut client, erasure, query, sealed, traits, .. } = self;
        let other_spelling = query.map_or(Ok(0), |query| client.count_other_spelling(&query))?;
        let separated = traits.find_separated(&mut client);
        Report { erasure: &erasure, sealed, other_spelling, separated, archives, is_dry: arguments.dry_run }
            .print(arguments.json);
        match erasure.kept().len() as u64 {
            0 => Ok(()),
            kept => Err(Failure::new(Cause::Refused, format!("the image stays in {}", counted(kept, "place")))),
        }
    }
}

fn plan_image(client: &mut Client, arguments: &EraseArguments) -> Result<Erasure, Failure> {
    let reference = arguments.image.read();
    let mut named = reference.look_up(client, IMAGES_MAX + 1)?;
    if named.is_empty() {
        return Err(reference.unknown());
    }
    if named.len() > IMAGES_MAX {
        let text = format!("more than {IMAGES_MAX} images have this path: name its folders, too");
        return Err(Failure::new(Cause::Refused, text));
    }
    if let Reference::Place(name, _) = reference {
        // A repetition finds the image only there, so that place must go last.
        named[0].receivers.retain(|at| at.name == name);
        arguments.image.check_address(client, name)?;
    }
    // The trail keeps the order, so that has no path.
    let order = Vec::from_iter(named.iter().take(3).map(|image| image.image.to_string())).join(" ");
    let order = if named.len() > 3 { format!("{order} and more") } else { order };
    let erasure = client.plan_erasure_of(&named, &order, arguments.reach())?;
    if let Some(at) = erasure.kept().next().filter(|_| matches!(reference, Reference::Place(..))) {
        return Err(Failure::new(
            Cause::Refused,
            format!("the key may only read {}: ask an administrator to erase", at.name),
        ));
    }
    if erasure.left() == 0 && !erasure.is_everywhere() && !named.iter().all(|image| image.is_erased) {
        return Err(Failure::new(Cause::Refused, "the image is in no inbox of your key: ask an administrator"));
    }
    let family = client.family_of(&named)?;
    for (image, at) in erasure.places() {
        let known = family.binary_search_by_key(&image.record, |member| member.record).map(|found| &family[found]);
        let path = printable(known.unwrap_or(image).description.shown());
        note!("{}, place {}: image {}, {path}, {}", at.name, at.place, image.image, at.fate);
    }
    if matches!(reference, Reference::Path(_)) {
        note!("Sealing hides paths, so no sealed image is among these: name those by their ids.");
    }
    let originals = named.iter().map(|image| image.original).collect::<BTreeSet<_>>().len();
    if originals > 1 && !arguments.all {
        let text = format!("{originals} different images have this path: name one by its id, or add --all");
        return Err(Failure::new(Cause::Refused, text));
    }
    arguments.need_consent(&erasure)?;
    // Workers and replays went on while the user was thinking.
    let erasure = client.plan_erasure_of(&named, &order, arguments.reach())?;
    arguments.check_count(&erasure)?;
    Ok(erasure)
}
