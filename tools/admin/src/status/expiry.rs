//! When certificates expire.

use crate::text::utc_time::now_ms;

/// When a certificate expires, in milliseconds since the Unix epoch.
pub fn valid_until_ms(certificate: &[u8]) -> Option<u64> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    u64::try_from(parsed.validity().not_after.timestamp()).ok()?.checked_mul(1000)
}

/// When the first of several certificates expires.
pub fn first_expiry_ms(certificates: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Option<u64> {
    certificates.into_iter().filter_map(|certificate| valid_until_ms(certificate.as_ref())).min()
}

/// Whole days from now; negative once that time has passed.
pub fn days_until(until_ms: u64) -> i64 {
    (until_ms.cast_signed() - now_ms().cast_signed()).div_euclid(86_400_000)
}
