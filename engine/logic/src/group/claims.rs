//! Tells the cores of this node which image bytes to keep, and which no longer.
//!
//! After a start or a received snapshot, a *walk* tells all claims: a batch, and the next one when every core has taken it. Each batch
//! is of the present state, and travels in order with the claims that records make and end.

use std::collections::{BTreeMap, VecDeque};

use proto::ids::{CoreId, Holder, ImageId, Incarnation, LogIndex, NodeId};
use proto::record::RecordBody;

use crate::group::state::{Images, Outcome, State};
use crate::seam::context::Context;
use crate::seam::io::{Claim, CoreNote, Effect};
use crate::seam::limits::CLAIMS_MAX;
use crate::seam::mutant::{Mutant, sized};

/// See the top of this file.
pub(super) struct Claims {
    node: NodeId,
    incarnation: Incarnation,
    cores: u16,
    walk: Option<(LogIndex, LogIndex)>, // where it continues, and the last record that it must tell
    replaced: VecDeque<(Images, LogIndex)>, // of states whose claims may have ended, and where to continue in them
    awaited: u16,                       // cores that have not taken the last batch
}

impl Claims {
    /// At the start: begins to tell all claims of the recovered state.
    pub fn new((node, incarnation): (NodeId, Incarnation), cores: u16, state: &State, out: &mut Vec<Effect>) -> Claims {
        let walk = Some((LogIndex(0), state.applied()));
        let mut claims = Claims { node, incarnation, cores, walk, replaced: VecDeque::new(), awaited: 0 };
        claims.ask(out);
        claims
    }

    /// Whether the cores may lack claims. Then they must not hear that an image is decided.
    pub fn is_walking(&self) -> bool {
        self.walk.is_some() && !Mutant::DecidedDuringWalk.is_planted()
    }

    /// A core can take more.
    pub fn on_taken(&mut self, cx: &mut Context<'_>, state: &State) {
        self.awaited -= 1;
        if self.awaited > 0 {
            return;
        }
        let me = (self.node, self.incarnation);
        let count = sized(CLAIMS_MAX, 2);
        if let Some((from, upto)) = self.walk {
            let (claims, next) = state.images().claims(me, from, count);
            let mut by_core: BTreeMap<CoreId, Vec<Claim>> = BTreeMap::new();
            for (holder, claim) in claims.into_iter().filter(|(_, claim)| claim.index <= upto) {
                by_core.entry(holder.address.core).or_default().push(claim);
            }
            by_core.into_iter().for_each(|(core, claims)| cx.tell(core, CoreNote::Claims(claims)));
            self.walk = next.filter(|next| *next <= upto).map(|next| (next, upto));
            if self.walk.is_none() {
                (0..self.cores).for_each(|core| cx.tell(CoreId(core), CoreNote::ClaimsComplete));
            }
        } else if let Some((replaced, from)) = self.replaced.pop_front() {
            let (claims, next) = replaced.claims(me, from, count);
            for (holder, claim) in
                claims.into_iter().filter(|(holder, claim)| !state.images().is_holder(claim.index, holder))
            {
                let is_lost = state.images().lost_record_of(claim.image).is_some();
                cx.tell(holder.address.core, end_of_claim(claim.image, claim.index, is_lost));
            }
            self.replaced.extend(next.map(|next| (replaced, next)));
        }
        self.ask(cx.out);
    }

    /// The claims that the record at `index` has made.
    pub fn tell_new(&self, cx: &mut Context<'_>, state: &State, index: LogIndex, applied: (&RecordBody, &Outcome)) {
        if let (RecordBody::Ready(ready), Outcome::Ready(_) | Outcome::Result(..)) = applied {
            let claim = Claim { image: ready.image, fingerprint: ready.fingerprint, index, is_coming: false };
            self.cores(&ready.holders).for_each(|core| cx.tell(core, CoreNote::Claims(vec![claim])));
        } else if let (record, Outcome::Copying(begun, _)) = applied
            && let RecordBody::Copying(copies) | RecordBody::Replacing(copies, _) | RecordBody::Found(copies) = record
        {
            let is_coming = !matches!(record, RecordBody::Found(_));
            let claim = |&index: &LogIndex| {
                let (image, fingerprint) = state.images().image_at(index).expect("it was given a holder just now");
                Claim { image, fingerprint, index, is_coming }
            };
            for core in self.cores(&[copies.holder]) {
                cx.tell(core, CoreNote::Claims(begun.iter().map(claim).collect()));
            }
        }
    }

    /// The claims that a record has ended.
    pub fn tell_freed(&self, cx: &mut Context<'_>, outcome: &Outcome) {
        for freed in outcome.freed() {
            for core in self.cores(&freed.holders) {
                cx.tell(core, end_of_claim(freed.image, freed.index, matches!(outcome, Outcome::Lost(..))));
            }
        }
    }

    /// A snapshot has replaced the state.
    pub fn on_replaced(&mut self, cx: &mut Context<'_>, before: State, after: &State) {
        self.walk = Some((LogIndex(0), after.applied()));
        self.replaced.push_back((before.into_images(), LogIndex(0)));
        self.ask(cx.out);
    }

    fn ask(&mut self, out: &mut Vec<Effect>) {
        if self.awaited == 0 && (self.walk.is_some() || !self.replaced.is_empty()) {
            self.awaited = self.cores;
            out.extend((0..self.cores).map(|core| Effect::Tell { core: CoreId(core), note: CoreNote::ClaimsAsk }));
        }
    }

    /// The holders among the cores of this node.
    fn cores(&self, holders: &[Holder]) -> impl Iterator<Item = CoreId> {
        let is_here =
            move |holder: &&Holder| (holder.address.node, holder.incarnation) == (self.node, self.incarnation);
        holders.iter().filter(is_here).map(|holder| holder.address.core)
    }
}

fn end_of_claim(image: ImageId, index: LogIndex, is_lost: bool) -> CoreNote {
    if is_lost { CoreNote::Lost { image, index } } else { CoreNote::Free { image, index } }
}

#[cfg(all(test, feature = "mutants"))]
#[path = "claims_test.rs"]
mod tests;
