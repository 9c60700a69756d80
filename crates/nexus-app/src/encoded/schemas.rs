//! What operations take and answer, as schemas of JSON.

use schemars::generate::{Contract, SchemaSettings};
use schemars::{Schema, SchemaGenerator};

use super::{Schemas, Served};

/// The schema of a request, whole.
pub fn schema_of_request(served: &Served) -> Schema {
    request_schema(served, &mut generator(Contract::Deserialize, true))
}

/// The schema of a request, which may refer to what the generator has collected.
pub fn request_schema(served: &Served, generator: &mut SchemaGenerator) -> Schema {
    (schemas(served).request)(generator)
}

/// The same for its answer.
pub fn answer_schema(served: &Served, generator: &mut SchemaGenerator) -> Schema {
    (schemas(served).answer)(generator)
}

fn schemas(served: &Served) -> &Schemas {
    let schemas = served.schemas.as_ref();
    schemas.expect("what has an address is offered in JSON")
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
