//! `--include` and `--exclude`.

use std::path::Path;

use globset::{GlobBuilder, GlobSet, GlobSetBuilder};

use crate::exit::{Cause, Failure};

/// Which entries of a directory the user wants.
pub struct Patterns {
    include: GlobSet,
    exclude: GlobSet,
}

impl Patterns {
    pub fn of(include: &[String], exclude: &[String]) -> Result<Patterns, Failure> {
        Ok(Patterns { include: set_of("--include", include)?, exclude: set_of("--exclude", exclude)? })
    }

    /// `path` is below the directory. Folders can only be excluded.
    pub fn allow(&self, path: &Path, is_folder: bool) -> bool {
        let matches = |set: &GlobSet| !set.is_empty() && set.is_match(path);
        !matches(&self.exclude) && (is_folder || self.include.is_empty() || matches(&self.include))
    }
}

fn set_of(flag: &str, patterns: &[String]) -> Result<GlobSet, Failure> {
    let wrong = |error: globset::Error| Failure::new(Cause::Usage, format!("{flag}: {error}"));
    let mut set = GlobSetBuilder::new();
    for pattern in patterns.iter().map(|pattern| pattern.trim_end_matches('/')) {
        let whole = match pattern.strip_prefix("./").or(pattern.strip_prefix('/')) {
            Some(rest) => rest.to_owned(),
            None if pattern.contains('/') => pattern.to_owned(),
            None => format!("**/{pattern}"),
        };
        set.add(GlobBuilder::new(&whole).case_insensitive(true).literal_separator(true).build().map_err(wrong)?);
    }
    set.build().map_err(wrong)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn pattern_is_for_the_name_unless_it_has_a_slash() {
        let texts = |texts: &[&str]| texts.iter().map(|&text| text.to_owned()).collect::<Vec<_>>();
        let patterns = Patterns::of(&texts(&["*.{jpg,cr3}", "raw/*"]), &texts(&["thumbs/", "/top.jpg"])).unwrap();
        let allows = |path: &str| patterns.allow(Path::new(path.trim_end_matches('/')), path.ends_with('/'));
        for path in ["a.jpg", "DCIM/100/A.JPG", "b.cr3", "raw/x.bin", "DCIM/", "a/top.jpg"] {
            assert!(allows(path), "{path}");
        }
        for path in ["a.png", "raw/deep/x.bin", "a/raw/x.bin", "a/Thumbs/", "top.jpg"] {
            assert!(!allows(path), "{path}");
        }
        assert!(Patterns::of(&texts(&["[a"]), &[]).is_err_and(|failure| failure.text.contains("--include")));
    }
}
