//! The value of `--bandwidth`.

const BITS_PER_SECOND: std::ops::RangeInclusive<f64> = 1e6..=1e11;

/// `20M` or `20Mbit`. As usual for networks, the units are powers of 1000.
pub fn bits_per_second(text: &str) -> Result<u64, String> {
    let short = ["bit/s", "bit"].iter().find_map(|unit| text.strip_suffix(unit)).unwrap_or(text);
    let scaled = [('M', 1e6), ('m', 1e6), ('G', 1e9), ('g', 1e9)]
        .into_iter()
        .find_map(|(unit, factor)| Some(short.strip_suffix(unit)?.trim().parse::<f64>().ok()? * factor));
    match scaled.filter(|bits| BITS_PER_SECOND.contains(bits)) {
        Some(bits) => Ok(bits as u64),
        None => Err("give bits a second, from 1Mbit to 100Gbit, such as 20Mbit".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bandwidth_is_in_bits_and_needs_a_unit() {
        let parsed = ["20M", "20mbit", "1.5 Gbit/s", "20", "20MB", "0M", "NaNM"].map(|text| bits_per_second(text).ok());
        assert_eq!(parsed, [Some(20_000_000), Some(20_000_000), Some(1_500_000_000), None, None, None, None]);
    }
}
