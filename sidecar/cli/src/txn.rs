//! `txn`: reads the lines, sends the transaction, prints what each operation answered.

use outrigger_proto::etcdserverpb as pb;
use outrigger_text::PathError;
use pb::response_op::Response;
use serde_json::{Value, json};

use super::args::TxnArgs;
use super::connect::{Endpoints, or_socket};
use super::error::CliError;
use super::{kv, txn_syntax};
use crate::output::{Format, Output};

pub(super) async fn run(endpoints: &Endpoints, args: TxnArgs, output: &mut Output) -> Result<(), CliError> {
    let text = if args.lines.is_empty() {
        outrigger_text::read_text(std::io::stdin())
            .map_err(PathError::of("standard input".as_ref(), "read"))?
    } else {
        args.lines.join("\n")
    };
    let request = txn_syntax::parse(&text).map_err(|error| CliError::Usage(error.to_string()))?;
    let send = async || {
        let mut asked = endpoints.kv().await?;
        asked
            .within
            .answer(asked.client.txn(request.clone()))
            .await
            .map_err(|status| asked.refused(&status).into())
    };
    let answer = or_socket(endpoints, send).await?.into_inner();
    match output.format() {
        Format::Json => output.json(&txn_json(&answer))?,
        Format::Table => print(&answer, output)?,
    }
    Ok(())
}

fn print(answer: &pb::TxnResponse, output: &mut Output) -> Result<(), CliError> {
    output.line(if answer.succeeded { "SUCCESS" } else { "FAILURE" })?;
    for response in answer.responses.iter().filter_map(|op| op.response.as_ref()) {
        output.line("")?;
        match response {
            Response::ResponsePut(_) => output.line("OK")?,
            Response::ResponseDeleteRange(deleted) => output.line(&deleted.deleted.to_string())?,
            Response::ResponseRange(range) => output.bytes(kv::keys_and_values(&range.kvs))?,
            Response::ResponseTxn(nested) => print(nested, output)?,
        }
    }
    Ok(())
}

fn txn_json(answer: &pb::TxnResponse) -> Value {
    let responses =
        answer.responses.iter().filter_map(|op| op.response.as_ref()).map(|response| match response {
            Response::ResponsePut(put) => {
                json!({ "put": { "prev_kv": put.prev_kv.as_ref().map(kv::kv_json) } })
            }
            Response::ResponseDeleteRange(deleted) => json!({ "del": { "deleted": deleted.deleted } }),
            Response::ResponseRange(range) => json!({ "get": kv::range_json(range) }),
            Response::ResponseTxn(nested) => json!({ "txn": txn_json(nested) }),
        });
    json!({
        "header": kv::header_json(answer.header.as_ref()),
        "succeeded": answer.succeeded,
        "responses": responses.collect::<Vec<_>>(),
    })
}
