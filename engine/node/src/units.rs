//! Sizes as users type them.

/// Bytes, as a number with or without K, M or G (powers of 1024).
pub fn parse_size(text: &str) -> Result<u64, String> {
    let (digits, shift) = match text.trim_end_matches(['i', 'B']) {
        plain if plain.ends_with(['k', 'K']) => (&plain[..plain.len() - 1], 10),
        plain if plain.ends_with(['m', 'M']) => (&plain[..plain.len() - 1], 20),
        plain if plain.ends_with(['g', 'G']) => (&plain[..plain.len() - 1], 30),
        plain => (plain, 0),
    };
    let number: u64 = digits.parse().map_err(|_| format!("{text:?} is not a size: use 1048576, 512K, 64M or 1G"))?;
    number.checked_mul(1 << shift).ok_or_else(|| format!("{text} is too large"))
}

#[cfg(test)]
mod tests {
    use super::parse_size;

    #[test]
    fn sizes_are_read_or_refused() {
        assert_eq!(parse_size("4096"), Ok(4096));
        assert_eq!(parse_size("64M"), Ok(64 << 20));
        assert_eq!(parse_size("2KiB"), Ok(2048));
        assert!(parse_size("many").is_err());
        assert!(parse_size("99999999999G").is_err());
    }
}
