//! What operations take and answer, as schemas of JSON.

use schemars::generate::{Contract, SchemaSettings};
use schemars::{Schema, SchemaGenerator};

use super::Served;

/// The schema of a request, whole.
pub fn schema_of_request(served: &Served) -> Schema {
    let mut whole = generator(Contract::Deserialize, true);
    schemas(
        served,
        &mut whole,
        &mut generator(Contract::Serialize, true),
    )
    .0
}

/// The schemas of a request and of its answer, which may refer to what the generators have collected.
pub fn schemas(
    served: &Served,
    asked: &mut SchemaGenerator,
    answered: &mut SchemaGenerator,
) -> (Schema, Schema) {
    let schemas = served
        .schemas
        .expect("what has an address is offered in JSON");
    schemas(asked, answered)
}

/// A generator for OpenAPI. With `whole`, no schema refers to another.
pub fn generator(contract: Contract, whole: bool) -> SchemaGenerator {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
        settings.inline_subschemas = whole;
        settings.contract = contract;
    });
    settings.into_generator()
}
