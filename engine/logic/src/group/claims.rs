//! Tells the cores of this node which image bytes to keep, and which no longer.

use std::collections::BTreeMap;

use proto::ids::{CoreId, Holder, Incarnation, LogIndex, NodeId};
use proto::record::RecordBody;

use crate::group::state::{Outcome, State};
use crate::seam::context::Context;
use crate::seam::io::{Claim, CoreNote, Effect};
use crate::seam::limits::CLAIMS_MAX;

/// This node, as records name it.
#[derive(Clone, Copy)]
pub(super) struct Claims {
    pub node: NodeId,
    pub incarnation: Incarnation,
}

impl Claims {
    /// At the start: all claims of the recovered state.
    pub fn tell_all(self, state: &State, cores: u16, out: &mut Vec<Effect>) {
        let mut found: BTreeMap<CoreId, Vec<_>> = BTreeMap::new();
        for (core, claim) in state.claims(self.node, self.incarnation) {
            let claims = found.entry(core).or_default();
            claims.push(claim);
            if claims.len() >= CLAIMS_MAX {
                out.push(Effect::Tell { core, note: CoreNote::Claims(std::mem::take(claims)) });
            }
        }
        out.extend(found.into_iter().map(|(core, claims)| Effect::Tell { core, note: CoreNote::Claims(claims) }));
        out.extend((0..cores).map(|core| Effect::Tell { core: CoreId(core), note: CoreNote::ClaimsComplete }));
    }

    /// The claims that the record at `index` has made.
    pub fn tell_new(self, cx: &mut Context<'_>, state: &State, index: LogIndex, applied: (&RecordBody, &Outcome)) {
        if let (RecordBody::Ready(ready), Outcome::Ready(_) | Outcome::Result(..)) = applied {
            let claim = Claim { image: ready.image, fingerprint: ready.fingerprint, index, is_coming: false };
            self.cores(&ready.holders).for_each(|core| cx.tell(core, CoreNote::Claims(vec![claim])));
        } else if let (RecordBody::Copying(copies), Outcome::Copying(begun, _)) = applied {
            let claim = |&index: &LogIndex| {
                let (image, fingerprint) = state.image_at(index).expect("it was given a holder just now");
                Claim { image, fingerprint, index, is_coming: true }
            };
            for core in self.cores(&[copies.holder]) {
                cx.tell(core, CoreNote::Claims(begun.iter().map(claim).collect()));
            }
        }
    }

    /// The claims that a record has ended.
    pub fn tell_freed(self, cx: &mut Context<'_>, outcome: &Outcome) {
        for freed in outcome.freed() {
            for core in self.cores(&freed.holders) {
                cx.tell(core, CoreNote::Free { image: freed.image, index: freed.index });
            }
        }
    }

    /// A snapshot has replaced the state.
    pub fn tell_difference(self, cx: &mut Context<'_>, before: &State, after: &State) {
        let claims = |state: &State| -> BTreeMap<(LogIndex, CoreId), Claim> {
            state.claims(self.node, self.incarnation).map(|(core, claim)| ((claim.index, core), claim)).collect()
        };
        let (old, new) = (claims(before), claims(after));
        for (&(index, core), Claim { image, .. }) in old.iter().filter(|(place, _)| !new.contains_key(place)) {
            cx.tell(core, CoreNote::Free { image: *image, index });
        }
        for (&(_, core), claim) in new.iter().filter(|&(place, claim)| old.get(place) != Some(claim)) {
            cx.tell(core, CoreNote::Claims(vec![*claim]));
        }
    }

    /// The holders among the cores of this node.
    fn cores(self, holders: &[Holder]) -> impl Iterator<Item = CoreId> {
        let is_here =
            move |holder: &&Holder| (holder.address.node, holder.incarnation) == (self.node, self.incarnation);
        holders.iter().filter(is_here).map(|holder| holder.address.core)
    }
}
