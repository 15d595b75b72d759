//! The flags of the audit log.

use bytes::Bytes;
use outrigger_settings::flags::{AUDIT_LOG, AUDIT_WRITE_PREFIX};
use outrigger_settings::{MAX_AUDIT_PREFIX_BYTES, MAX_AUDIT_PREFIXES};

use super::Reader;
use crate::audit::{AuditSettings, Target};
use crate::config::parse::{self, Problem, problem};
use crate::config::run_args::REPEAT_SEPARATOR;

pub(super) fn read(reader: &mut Reader<'_>) -> Option<AuditSettings> {
    let target = reader.optional(AUDIT_LOG.flag, target);
    let write_prefixes = reader.with(AUDIT_WRITE_PREFIX.flag, Vec::new(), prefixes);
    if !write_prefixes.is_empty() && reader.layers.get(AUDIT_LOG.flag).is_none() {
        reader.wrong(
            AUDIT_WRITE_PREFIX.flag,
            problem("it is given without --audit-log", "add --audit-log, or leave it out"),
        );
    }
    Some(AuditSettings { target: target?, write_prefixes })
}

fn target(text: &str) -> Result<Target, Problem> {
    match text.trim().to_ascii_lowercase().as_str() {
        "stdout" | "-" => Ok(Target::Stdout),
        // Nobody means a file of such a name.
        word if matches!(word, "" | "stderr" | "on" | "off") || parse::switch(word).is_ok() => Err(problem(
            "it is not an output",
            "write stdout, or a path such as /var/log/outrigger/audit.log",
        )),
        _ => Ok(Target::File(text.into())),
    }
}

fn prefixes(text: &str) -> Result<Vec<Bytes>, Problem> {
    let prefixes: Vec<Bytes> = text.split(REPEAT_SEPARATOR).map(|prefix| prefix.to_owned().into()).collect();
    if prefixes.len() > MAX_AUDIT_PREFIXES
        || prefixes.iter().any(|prefix| prefix.len() > MAX_AUDIT_PREFIX_BYTES)
    {
        let fix =
            format!("give at most {MAX_AUDIT_PREFIXES} prefixes of at most {MAX_AUDIT_PREFIX_BYTES} bytes");
        return Err(problem("it is too long", fix));
    }
    Ok(prefixes)
}
