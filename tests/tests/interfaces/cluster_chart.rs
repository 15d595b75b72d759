//! The values of `charts/outrigger-cluster`, and their defaults.

use std::fs;

use anyhow::Result;

use crate::product::{Items, Product, json_values};
use crate::schemas::schema_fields;

pub(crate) const CHART: &str = "charts/outrigger-cluster";

#[test]
fn values_and_defaults_are_kept() -> Result<()> {
    let product = Product::selected()?;
    let (chart, mut fields, mut defaults) = (product.src.join(CHART), Items::new(), Items::new());
    let schema = serde_json::from_slice(&fs::read(chart.join("values.schema.json"))?)?;
    schema_fields(".Values", &schema, &schema, &mut fields);
    product.check("cluster-chart", &fields)?;
    json_values(".Values", &serde_yaml::from_slice(&fs::read(chart.join("values.yaml"))?)?, &mut defaults);
    product.check("cluster-chart-defaults", &defaults)
}
