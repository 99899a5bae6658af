//! A made-up story of a plant, which knows the true families of its images and judges an erasure by them.
//!
//! `families.rs` plays many stories on folders. `tests/cluster/cases/archive/erasing/families.rs` plays one on a real node,
//! and compares the rows.

use std::collections::BTreeSet;

use archive::IndexRow;
use proto::checksum::crc64;
use proto::description::{Description, Details};
use proto::ids::{ClusterId, Fingerprint, ImageId, LogIndex};
use proto::query::FoundImage;

/// The same seed gives the same numbers.
pub struct Dice(pub u64);

impl Dice {
    pub fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    pub fn one<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.below(of.len())]
    }
}

/// An image is known by the position of the step that makes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModelStep {
    Shoot,
    /// A worker passes that image on.
    Pass(usize),
    /// A worker makes a result of it.
    Crop(usize),
    /// It is replayed from the cluster.
    Forward(usize),
    /// It is replayed from the archive.
    Replay(usize),
    Backup,
    Restore,
    Rebuild,
}

/// The file times that the camera gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CameraClock {
    Missing,
    Running,
    Sometimes,
    Stopped,
}

#[derive(Clone, Debug)]
pub struct ModelImage {
    pub bytes: String,
    pub modified_s: Option<i64>,
    /// The label `step`. A replay keeps that of its source.
    pub label: usize,
    pub is_archived: bool,
    named: Option<usize>, // by the label `input`
    input: Option<usize>, // in truth
    picture: usize,       // the upload whose bytes it has
    shot: usize,          // from which it descends in any way
}

/// What the cluster gives an image.
#[derive(Clone, Copy, Debug)]
pub struct TrueIdentity {
    pub cluster: ClusterId,
    pub id: ImageId,
    pub record: LogIndex,
    pub accepted_ms: u64,
}

#[derive(Debug)]
pub struct ModelScenario {
    pub steps: Vec<ModelStep>,
    pub images: Vec<Option<ModelImage>>,
    /// Those that the last cluster has.
    pub live: Vec<usize>,
}

/// What an erasure was asked, and what it did.
#[derive(Debug)]
pub struct ModelErasure {
    pub matches: BTreeSet<usize>,
    pub takes_results: bool,
    /// The rows before it.
    pub rows: BTreeSet<usize>,
    pub erased: BTreeSet<usize>,
    pub named: BTreeSet<usize>,
}

impl ModelScenario {
    /// In a still scene, all shots have the same bytes.
    pub fn draw(dice: &mut Dice, length: usize, clock: CameraClock, is_still: bool) -> ModelScenario {
        let mut story = ModelScenario { steps: Vec::new(), images: Vec::new(), live: Vec::new() };
        let mut backup = None;
        for at in 0..length {
            let step = story.draw_step(dice, backup.is_some());
            let is_archived = dice.below(5) > 0;
            let has_time =
                if clock == CameraClock::Sometimes { dice.below(2) == 0 } else { clock != CameraClock::Missing };
            let from = |source| ModelImage { is_archived, input: None, ..story.image(source).clone() };
            let worked = |source| ModelImage { label: at, named: Some(source), input: Some(source), ..from(source) };
            let image = match step {
                ModelStep::Shoot => Some(ModelImage {
                    bytes: if is_still { "still".to_owned() } else { format!("shot-{at}") },
                    modified_s: has_time
                        .then_some(1_700_000_000 + if clock == CameraClock::Stopped { 0 } else { at as i64 }),
                    label: at,
                    is_archived,
                    named: None,
                    input: None,
                    picture: at,
                    shot: at,
                }),
                ModelStep::Pass(source) => Some(worked(source)),
                ModelStep::Crop(source) => {
                    Some(ModelImage { bytes: format!("crop-{at}"), picture: at, ..worked(source) })
                }
                ModelStep::Forward(source) => Some(from(source)),
                ModelStep::Replay(source) => Some(ModelImage { picture: at, ..from(source) }),
                ModelStep::Backup | ModelStep::Restore | ModelStep::Rebuild => None,
            };
            match step {
                ModelStep::Backup => backup = Some(story.live.clone()),
                ModelStep::Restore => story.live = backup.clone().unwrap(),
                ModelStep::Rebuild => {
                    story.live.clear();
                    backup = None;
                }
                _ => story.live.push(at),
            }
            story.steps.push(step);
            story.images.push(image);
        }
        story
    }

    pub fn image(&self, at: usize) -> &ModelImage {
        self.images[at].as_ref().unwrap()
    }

    pub fn archived(&self) -> Vec<usize> {
        (0..self.images.len()).filter(|at| self.images[*at].as_ref().is_some_and(|image| image.is_archived)).collect()
    }

    /// As an archiver writes it, but without timelines, sender, pool and place.
    pub fn row(&self, at: usize, identities: &[Option<TrueIdentity>]) -> IndexRow {
        let image = self.image(at);
        let identity = |at: usize| identities[at].unwrap();
        let mut details = Details::default().with_label("step", &image.label.to_string()).unwrap();
        details = image.modified_s.into_iter().fold(details, |all, time| all.with_modified_ns(time * 1_000_000_000));
        if let Some(named) = image.named {
            details = details.with_worked_label("input", &identity(named).id.to_string()).unwrap();
        }
        let mut found = FoundImage::default();
        if self.steps[at] == ModelStep::Shoot {
            found.sender = "camera".to_owned();
        } else {
            details = details.with_origin("camera").unwrap();
        }
        found.record = identity(at).record;
        found.image = identity(at).id;
        found.original = identity(image.picture).id;
        found.original_record = identity(image.picture).record;
        found.input = image.input.map(|input| identity(input).record);
        found.fingerprint = Fingerprint { length: image.bytes.len() as u64, checksum: crc64(image.bytes.as_bytes()) };
        found.description = Description::new("", details).unwrap();
        found.accepted_ms = identity(at).accepted_ms;
        IndexRow::from_found(identity(at).cluster, &found)
    }

    /// Fails if a stranger is erased, or a relative is missed. An older archiver has written or merged the `old` rows.
    pub fn judge(&self, erasure: &ModelErasure, old: &BTreeSet<usize>) -> Result<(), String> {
        let family = self.family_of(erasure);
        if let Some(at) = erasure.matches.iter().find(|at| !erasure.erased.contains(at)) {
            return Err(format!("the match {at} stays"));
        }
        for &at in &erasure.erased {
            let image = self.image(at);
            // All that descend from one shot have one file time, so that cannot tell them apart in older rows.
            let is_of_shot = !old.is_empty() && erasure.matches.iter().any(|at| self.image(*at).shot == image.shot);
            if !family.contains(&image.picture) && !is_of_shot {
                return Err(format!("the stranger {at} is erased"));
            }
        }
        for &kept in erasure.rows.difference(&erasure.erased) {
            let image = self.image(kept);
            for &gone in erasure.erased.intersection(&erasure.rows) {
                let other = self.image(gone);
                let is_new = !old.contains(&kept) && !old.contains(&gone);
                let is_result = image.input == Some(gone) || is_new && image.input == Some(other.picture);
                if is_new && (image.picture == other.picture || is_result && erasure.takes_results) {
                    return Err(format!("{kept} stays, although {gone} is erased"));
                }
                if (is_result || image.bytes == other.bytes) && !erasure.named.contains(&kept) {
                    return Err(format!("{kept} is not named, although {gone} is erased"));
                }
            }
        }
        Ok(())
    }

    /// The pictures that may go.
    fn family_of(&self, erasure: &ModelErasure) -> BTreeSet<usize> {
        let mut family = BTreeSet::from_iter(erasure.matches.iter().map(|at| self.image(*at).picture));
        for image in self.images.iter().flatten().filter(|_| erasure.takes_results) {
            if image.input.is_some_and(|input| family.contains(&self.image(input).picture)) {
                family.insert(image.picture);
            }
        }
        family
    }

    fn draw_step(&self, dice: &mut Dice, has_backup: bool) -> ModelStep {
        let archived = self.archived();
        match dice.below(20) {
            _ if self.live.is_empty() => ModelStep::Shoot,
            0..3 => ModelStep::Pass(dice.one(&self.live)),
            3..8 => ModelStep::Crop(dice.one(&self.live)),
            8 => ModelStep::Forward(dice.one(&self.live)),
            9..13 if !archived.is_empty() => ModelStep::Replay(dice.one(&archived)),
            13..15 if has_backup => ModelStep::Restore,
            13..15 => ModelStep::Backup,
            15 => ModelStep::Rebuild,
            _ => ModelStep::Shoot,
        }
    }
}
