//! A JPEG with the further pictures that it announces, such as a gain map or a second view.
//!
//! An editor may have removed those. So the next picture belongs to it only if it has the announced length, or says
//! so itself. Otherwise it may be the next frame.

use crate::announced::{Announced, Further};
use crate::jpeg::Walk;
use crate::reading::{Input, JPEG_START, Outcome, PADDING, PNG_START};

#[derive(Default)]
pub struct Photo {
    first: Walk,
    taken: usize, // further pictures
    end: usize,   // of the last one that is taken
    at: usize,    // of the next one, or of the search for it
    next: Walk,
}

impl Photo {
    pub fn announced(&self) -> &Announced {
        &self.first.announced
    }

    pub fn pass(&mut self, input: Input<'_>) -> Option<Outcome> {
        match self.first.pass(input)? {
            Ok(length) => self.end = self.end.max(length),
            broken => return Some(broken),
        }
        while let Some(&wanted) = self.first.announced.further.get(self.taken)
            && input.decided(self.take(input, wanted))?
        {
            self.taken += 1;
            self.next = Walk::default();
        }
        Some(Ok(self.end))
    }

    fn take(&mut self, input: Input<'_>, wanted: Further) -> Option<bool> {
        self.at = self.at.max(self.end);
        // Makers put their own data before the announced offset.
        while !input.has(self.at, if self.at == wanted.offset { &JPEG_START[..2] } else { JPEG_START })? {
            let [byte] = input.array(self.at)?;
            if input.has(self.at, PNG_START)? || self.at >= wanted.offset && !PADDING.contains(&byte) {
                return Some(false);
            }
            self.at += 1;
        }
        let picture = input.after(self.at);
        let outcome = self.next.pass(picture)?;
        let Some(length) = outcome.ok().filter(|_| self.next.announced.further.is_empty()) else { return Some(false) };
        // The announced length may include padding.
        let other = (length..wanted.length).map(|at| picture.array(at)).find(|byte| !matches!(byte, Some([0 | 0xff])));
        let is_padded = length < wanted.length
            && picture.decided(other.map_or(Some(true), |byte| byte.map(|_| false)))?
            && !picture.has(wanted.length - 1, JPEG_START)?;
        let belongs = length == wanted.length || is_padded || self.next.announced.is_secondary();
        if belongs {
            self.end = self.at + if is_padded { wanted.length } else { length };
        }
        Some(belongs)
    }
}
