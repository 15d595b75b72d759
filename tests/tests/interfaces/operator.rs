//! The routes and metrics of the operator and the JSON output of the kubectl plugin, against a stub API server.

use std::fs;

use anyhow::{Context, Result};
use outrigger_tests::cluster::STEP;
use outrigger_tests::wait;

use crate::api_server::Operator;
use crate::http;
use crate::product::{Items, Product, json_fields};

const CLUSTER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interfaces/raftcluster.yaml");

#[tokio::test]
async fn routes_metrics_and_plugin_json_fields_are_kept() -> Result<()> {
    let product = Product::selected()?;
    let operator =
        Operator::start(&product, vec![serde_yaml::from_str(&fs::read_to_string(CLUSTER)?)?]).await?;
    let (address, kubeconfig) = (operator.address, &operator.kubeconfig);
    let reconciled =
        async || http::metrics(address).await.ok()?.take("outrigger_operator_reconciles counter");
    wait::until("outrigger_operator_reconciles", STEP, reconciled)
        .await
        .with_context(|| operator.process.log_tail(20))?;
    product.check("operator-metrics", &http::metrics(address).await?)?;
    product.check("operator-routes", &http::routes(address, &product.sources("operator")?).await?)?;

    if product.recording.is_some() && !product.has("kubectl-outrigger") {
        return Ok(());
    }
    let line = format!("kubectl-outrigger --kubeconfig {} status orders --no-exec", kubeconfig.display());
    let mut items = Items::new();
    json_fields("status ", &product.json(&line).await?, &mut items);
    product.check("plugin-json", &items)
}
