//! Kubernetes quantities: their value in bytes, their schema, and CEL expressions for them.
//!
//! The forms are those of `resource.Quantity` (k8s.io/apimachinery): a decimal number, then a power of 1,000 (`n` to `E`, or `e3`) or of
//! 1,024 (`Ki` to `Ei`). The sidecar's own flags read `G` as 1,024³, so a manifest's text is never passed to them unchanged.

use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer};

/// The bytes that `text` means, rounded up as Kubernetes does; `None` unless it is a quantity from 0 to below 2⁶⁴.
#[must_use]
pub fn bytes(text: &str) -> Option<u64> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let end = text.find(|letter: char| !letter.is_ascii_digit() && letter != '.').unwrap_or(text.len());
    let (number, suffix) = text.split_at(end);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let mantissa: u128 = format!("{whole}{fraction}").parse().ok()?;
    let (ten_to, two_to): (i16, u32) = match suffix {
        "" => (0, 0),
        "n" => (-9, 0),
        "u" => (-6, 0),
        "m" => (-3, 0),
        "k" => (3, 0),
        "M" => (6, 0),
        "G" => (9, 0),
        "T" => (12, 0),
        "P" => (15, 0),
        "E" => (18, 0),
        "Ki" => (0, 10),
        "Mi" => (0, 20),
        "Gi" => (0, 30),
        "Ti" => (0, 40),
        "Pi" => (0, 50),
        "Ei" => (0, 60),
        exponent => (exponent.strip_prefix(['e', 'E'])?.parse().ok()?, 0),
    };
    let tens = ten_to.checked_sub(i16::try_from(fraction.len()).ok()?)?;
    let unit = 1_u128 << two_to;
    let mut whole = mantissa.checked_mul(10_u128.checked_pow(u32::try_from(tens).unwrap_or(0))?)?;
    // The fraction is scaled digit by digit, because a long one times the unit would overflow.
    let mut fraction = 0;
    for _ in tens..0 {
        fraction = (whole % 10 * unit + fraction).div_ceil(10);
        whole /= 10;
    }
    u64::try_from(whole.checked_mul(unit)?.checked_add(fraction)?).ok()
}

/// The schema of a number of bytes: a string such as `1.5Gi`, or an integer.
pub(super) fn schema(_: &mut SchemaGenerator) -> Schema {
    // Unless told otherwise, kube makes such a field nullable, and the API server then stores a null instead of the default.
    json_schema!({"x-kubernetes-int-or-string": true, "maxLength": 32, "nullable": false})
}

/// Like [`schema`], for a field that may be null.
pub(super) fn optional_schema(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = schema(generator);
    schema.insert("nullable".to_owned(), true.into());
    schema
}

/// The schema of a CPU amount. It has no type, because a structural schema cannot allow both `0.5` and `500m` otherwise.
pub(super) fn cpu_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"x-kubernetes-preserve-unknown-fields": true, "nullable": true})
}

/// The schema of quantities by resource name. The values have no type, for the same reason as a CPU amount.
pub(super) fn map_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "object", "additionalProperties": {"x-kubernetes-preserve-unknown-fields": true}})
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "a quantity, such as 512Mi")]
enum Written {
    Text(String),
    Integer(i64),
}

impl Written {
    fn into_text(self) -> String {
        match self {
            Self::Text(text) => text,
            Self::Integer(number) => number.to_string(),
        }
    }
}

/// Deserializes a field of [`schema`] as text.
pub(super) fn text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Written::deserialize(deserializer).map(Written::into_text)
}

/// Deserializes a field of [`optional_schema`] as text.
pub(super) fn optional_text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<Written>::deserialize(deserializer)?.map(Written::into_text))
}

/// CEL: whether `field` is an integer or a valid quantity.
///
/// `string(x) == x` tests for a string, because the CEL library of `outrigger-local` has no `type()`.
pub(super) fn is_valid(field: &str) -> String {
    format!("(string({field}) != {field} || isQuantity({field}))")
}

/// CEL: the bytes of `field` as a double.
///
/// `asInteger()` fails for `1.5Gi`. The double can be off by a small fraction of a byte, so the rules below allow for that.
pub(super) fn value(field: &str) -> String {
    format!("(string({field}) == {field} ? quantity({field}).asApproximateFloat() : double({field}))")
}

/// A CEL rule: the field is a quantity of at least `least` bytes, and at most `most` if given.
pub(super) fn rule_within(least: u64, most: Option<u64>) -> String {
    let (valid, value) = (is_valid("self"), value("self"));
    let upper = most.map(|most| format!(" && {value} < {most}.5")).unwrap_or_default();
    format!("{valid} && {value} + 0.5 > {least}.0{upper}")
}

/// A CEL rule: `field` is at least the sum of `fixed` bytes and of each of `terms` times its factor.
///
/// It passes if one of the fields is not a quantity, because that field's own rule reports it.
pub(super) fn rule_at_least(field: &str, terms: &[(f64, &str)], fixed: u64) -> String {
    let fields = std::iter::once(field).chain(terms.iter().map(|(_, term)| *term));
    let invalid: String = fields.map(|field| format!("!{} || ", is_valid(field))).collect();
    let sum: String = terms.iter().map(|(factor, term)| format!("{factor:?} * {} + ", value(term))).collect();
    format!("{invalid}{} + 0.5 > {sum}{fixed}.0", value(field))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantity_is_read_as_kubernetes_reads_it() {
        for (text, meant) in [
            ("0", 0),
            ("536870912", 536_870_912),
            ("512Mi", 512 << 20),
            ("2Gi", 2 << 30),
            ("2G", 2_000_000_000),
            ("1.5Gi", 3 << 29),
            ("0.5k", 500),
            ("1e9", 1_000_000_000),
            ("1E3", 1_000),
            ("1E", 1_000_000_000_000_000_000),
            ("5000m", 5),
            ("15Ei", 15 << 60),
            ("+1Gi", 1 << 30),
            (".5Gi", 1 << 29),
            ("5.Gi", 5 << 30),
            ("1e+3", 1_000),
            ("25e-1", 3),
            ("1.1Gi", 1_181_116_007),
            ("1181116006400m", 1_181_116_007),
            ("2000000u", 2),
            ("1n", 1),
            ("1e-99", 1),
            ("1.0000000000000000000000000001Ti", (1 << 40) + 1),
        ] {
            assert_eq!(bytes(text), Some(meant), "{text}");
        }
    }

    #[test]
    fn what_is_not_a_quantity_of_bytes_is_refused() {
        for text in
            ["", "Mi", "-1Gi", "++1", "1Kib", "1 Gi", "1.2.3Gi", "16Ei", "1e99", "1e", "25e-1k", "e3", "٣Gi"]
        {
            assert_eq!(bytes(text), None, "{text}");
        }
    }
}
