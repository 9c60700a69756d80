//! The JSON schemas of the requests and responses of API operations.

use schemars::generate::{Contract, SchemaSettings};
use schemars::{Schema, SchemaGenerator};

use super::{Schemas, Served};

/// Returns the schema of a request, with all subschemas inlined.
pub fn schema_of_request(served: &Served) -> Schema {
    request_schema(served, &mut generator(Contract::Deserialize, true))
}

/// Returns the schema of a request. It may refer to definitions that `generator` has collected.
pub fn request_schema(served: &Served, generator: &mut SchemaGenerator) -> Schema {
    (schemas(served).request)(generator)
}

/// Returns the schema of a response. It may refer to definitions that `generator` has collected.
pub fn answer_schema(served: &Served, generator: &mut SchemaGenerator) -> Schema {
    (schemas(served).answer)(generator)
}

fn schemas(served: &Served) -> &Schemas {
    let schemas = served.schemas.as_ref();
    schemas.expect("an operation with a route has a JSON codec")
}

/// Returns a schema generator for OpenAPI. If `whole` is true, subschemas are inlined.
pub fn generator(contract: Contract, whole: bool) -> SchemaGenerator {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
        settings.inline_subschemas = whole;
        settings.contract = contract;
    });
    settings.into_generator()
}
