//! An event as people and programs read it: one line each.

use std::fmt::Write as _;
use std::io;

use outrigger_proto::mvccpb::event::EventType;
use outrigger_proto::mvccpb::{Event, KeyValue};
use outrigger_text::printable;
use serde_json::json;

use crate::kv::kv_json;
use crate::output::{Format, Output};

/// How many bytes of a value are shown to people; programs get all.
const SHOWN_BYTES: usize = 1024;

/// Prints an event; for people, the pair before it on a line of its own.
pub(super) fn event(event: &Event, output: &mut Output) -> io::Result<()> {
    let is_delete = event.r#type == i32::from(EventType::Delete);
    let Some(kv) = &event.kv else { return Ok(()) };
    match output.format() {
        Format::Json => output.json_line(&json!({
            "revision": kv.mod_revision,
            "type": if is_delete { "DELETE" } else { "PUT" },
            "kv": kv_json(kv),
            "prev_kv": event.prev_kv.as_ref().map(kv_json),
        })),
        Format::Table => {
            if let Some(before) = &event.prev_kv {
                output.line(&line(kv.mod_revision, "BEFORE", before))?;
            }
            output.line(&line(kv.mod_revision, if is_delete { "DELETE" } else { "PUT" }, kv))
        }
    }
}

fn line(revision: i64, what: &str, kv: &KeyValue) -> String {
    let text = format!("{revision} {what:<6} {} {}", readable(&kv.key), readable(&kv.value));
    text.trim_end().to_owned()
}

/// Bytes as a text without control characters; what is no text stands as `\xNN`.
fn readable(bytes: &[u8]) -> String {
    let shown = bytes.get(..SHOWN_BYTES).unwrap_or(bytes);
    let mut text = String::with_capacity(shown.len());
    for chunk in shown.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match u8::try_from(letter) {
                Ok(byte) if byte.is_ascii_control() => text.extend(byte.escape_ascii().map(char::from)),
                Ok(_) | Err(_) => text.push_str(&printable(letter.encode_utf8(&mut [0; 4]))),
            }
        }
        for byte in chunk.invalid() {
            // Writing to a String cannot fail.
            write!(text, "\\x{byte:02x}").ok();
        }
    }
    if shown.len() < bytes.len() {
        write!(text, "… ({} bytes; -o json has all)", bytes.len()).ok();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::tests::Captured;

    fn shown(format: Format, event_type: EventType, value: &[u8], before: Option<&'static str>) -> String {
        let pair = |value: &[u8]| KeyValue {
            key: "a/b".into(),
            value: value.to_vec().into(),
            mod_revision: 7,
            ..KeyValue::default()
        };
        let seen = Captured::default();
        let changed = Event {
            r#type: event_type.into(),
            kv: Some(pair(value)),
            prev_kv: before.map(|before| pair(before.as_bytes())),
        };
        event(&changed, &mut seen.output(format)).unwrap();
        seen.text()
    }

    #[test]
    fn an_event_is_a_line_whatever_its_value_holds() {
        for (value, text) in [
            (b"{\"a\": \"x y\"}".as_slice(), "{\"a\": \"x y\"}"),
            ("größe".as_bytes(), "größe"),
            (b"two\nlines\x1b[2J", "two\\nlines\\x1b[2J"),
            (b"k8s\0\x0a\xff\xfe!", "k8s\\x00\\n\\xff\\xfe!"),
        ] {
            assert_eq!(shown(Format::Table, EventType::Put, value, None), format!("7 PUT    a/b {text}\n"));
        }
        assert_eq!(
            shown(Format::Table, EventType::Delete, b"", Some("old")),
            "7 BEFORE a/b old\n7 DELETE a/b\n"
        );
    }

    #[test]
    fn a_long_value_is_cut_for_people_and_whole_for_programs() {
        let long = vec![b'x'; 5000];
        let text = shown(Format::Table, EventType::Put, &long, None);
        assert!(text.len() < 1200 && text.contains("(5000 bytes"), "{text}");
        let text = shown(Format::Json, EventType::Put, &long, Some("old"));
        let read: serde_json::Value = serde_json::from_str(text.strip_suffix('\n').unwrap()).unwrap();
        assert!(!text.trim_end().contains('\n'));
        assert_eq!(read["kv"]["value"].as_str().unwrap().len(), 5000);
        assert_eq!((&read["revision"], &read["type"]), (&7.into(), &"PUT".into()));
        assert_eq!(read["prev_kv"]["value"], "old");
    }
}
