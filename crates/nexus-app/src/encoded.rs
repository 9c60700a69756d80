//! The catalogue of API operations with their JSON and gRPC codecs, for protocols that receive a
//! request as an operation name and encoded bytes.

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use nexus_api::{Operation, Policy, Row, Streamed};
use nexus_dispatch::{AnyAnswer, AnyRequest, Items, ZoneClient};
use nexus_kernel::{Error, Result, Revision};
use nexus_proto::Wire;
use nexus_service_api::wrong_json::in_words;
use prost::Message;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::codec::EncodeBuf;

use crate::operations::table;

pub mod schemas;

/// The error message for a request whose JSON does not match the operation's schema.
pub const WRONG_JSON: &str = "the request is not valid JSON for this operation";

/// Returns all operations that can be called by name.
#[must_use]
pub fn catalog() -> &'static [Served] {
    &table().catalog.0
}

/// An operation with its codecs. A codec is `None` if the operation is not offered in that
/// encoding.
pub struct Served {
    /// The operation's descriptor: its names, and the right that it requires.
    pub row: Row,
    /// The operation's policy, such as how it may be retried.
    pub policy: Policy,
    /// The codec for a JSON request with a single response.
    pub json: Option<Codec<Answer>>,
    /// The codec for a JSON request with a streamed response.
    pub json_items: Option<Codec<EncodedItems>>,
    /// The codec for a gRPC request with a single response.
    pub message: Option<Codec<Reply>>,
    /// The codec for a gRPC request with a streamed response.
    pub message_items: Option<Codec<EncodedItems>>,
    schemas: Option<Schemas>,
}

struct Schemas {
    request: fn(&mut SchemaGenerator) -> Schema,
    answer: fn(&mut SchemaGenerator) -> Schema,
}

/// Decodes a request, and encodes its response as an `A`.
pub struct Codec<A> {
    decode: fn(Bytes) -> Result<AnyRequest>,
    encode: Box<dyn Fn(AnyAnswer) -> A + Send + Sync>,
}

/// A response encoded as JSON.
pub struct Answer {
    /// The JSON text.
    pub bytes: Bytes,
    /// The revision that was committed, if the operation changed the zone.
    pub revision: Option<Revision>,
}

/// Encodes a gRPC message straight into the transport's buffer, so that file data in it is copied
/// only once.
pub type Reply = Box<dyn FnOnce(&mut EncodeBuf<'_>) + Send>;

/// The encoded items of a streamed response.
pub type EncodedItems = BoxStream<'static, Result<Bytes>>;

impl<A> Codec<A> {
    /// Decodes the request, runs the operation and encodes the response.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the request cannot be decoded, or the error of the operation.
    pub async fn call(&self, zone: &ZoneClient, request: Bytes) -> Result<A> {
        self.call_with(zone, request, |_| {}).await
    }

    /// Works like [`call`](Self::call), after `complete` has added to the decoded request what only
    /// the protocol knows.
    ///
    /// # Errors
    ///
    /// As [`call`](Self::call).
    pub async fn call_with(
        &self,
        zone: &ZoneClient,
        request: Bytes,
        complete: impl FnOnce(&mut AnyRequest),
    ) -> Result<A> {
        // The encoded request is kept to the end, because it carries the reservation of its memory.
        let (decode, encoded) = (self.decode, request.clone());
        let mut decoded = match request.len() > DECODED_IN_PLACE_MAX {
            true => nexus_resources::cpu::compute(move || decode(encoded)).await??,
            false => decode(encoded)?,
        };
        complete(&mut decoded);
        zone.dispatch(decoded).await.map(&self.encode)
    }
}

/// Decoding a request of more bytes is heavy work.
const DECODED_IN_PLACE_MAX: usize = 4 << 20;

pub(crate) trait FromJson: DeserializeOwned + JsonSchema {}

impl<T: DeserializeOwned + JsonSchema> FromJson for T {}

pub(crate) trait ToJson: Serialize + JsonSchema {}

impl<T: Serialize + JsonSchema> ToJson for T {}

#[derive(Default)]
pub(crate) struct Catalog(Vec<Served>);

impl Catalog {
    pub(crate) fn add_json<O: Operation<Answer: ToJson> + FromJson>(
        &mut self,
        decode: fn(Bytes) -> Result<AnyRequest>,
        revision: fn(&O::Answer) -> Option<Revision>,
    ) {
        let served = self.entry(O::ROW, O::POLICY);
        served.schemas = Some(schemas_of::<O, O::Answer>());
        let encode = json_encoder(revision);
        served.json = Some(Codec { decode, encode });
    }

    pub(crate) fn add_message<O: Operation<Answer: Wire> + Wire>(&mut self) {
        self.entry(O::ROW, O::POLICY).message = Some(Codec {
            decode: |bytes| Ok(AnyRequest::new(O::decode(bytes)?)),
            encode: Box::new(encode_message::<O::Answer>),
        });
    }

    pub(crate) fn add_stream<O: Streamed<Item: Wire + ToJson> + Wire + FromJson>(&mut self) {
        let served = self.entry(O::ROW, O::POLICY);
        served.schemas.get_or_insert_with(schemas_of::<O, O::Item>);
        served.json_items = Some(Codec {
            decode: |bytes| Ok(AnyRequest::new(Items(from_json::<O>(&bytes)?))),
            encode: Box::new(|items| encode_items::<O::Item>(items, |item| to_json(&item))),
        });
        served.message_items = Some(Codec {
            decode: |bytes| Ok(AnyRequest::new(Items(O::decode(bytes)?))),
            encode: Box::new(|items| encode_items::<O::Item>(items, Wire::encode)),
        });
    }

    fn entry(&mut self, row: Row, policy: Policy) -> &mut Served {
        let known = self.0.iter().position(|served| served.row.name == row.name);
        let index = known.unwrap_or_else(|| {
            self.0.push(Served {
                row,
                policy,
                json: None,
                json_items: None,
                message: None,
                message_items: None,
                schemas: None,
            });
            self.0.len() - 1
        });
        &mut self.0[index]
    }
}

/// Returns the error for a request whose JSON does not match the operation's schema.
#[must_use]
pub fn wrong(problem: String) -> Error {
    Error::invalid(WRONG_JSON).with("problem", problem)
}

/// Returns the error for an enum value that this build does not know. `name` is the field's name.
#[must_use]
pub fn unknown(name: &'static str, value: i32) -> Error {
    Error::invalid("unknown enum value; see proto/nexus/v1 for the valid values")
        .with("field", name)
        .with("value", value)
}

pub(crate) fn from_json<O: DeserializeOwned>(request: &[u8]) -> Result<O> {
    serde_json::from_slice(request).map_err(|error| wrong(in_words(&error)))
}

fn to_json(answer: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(answer);
    json.expect("a response always serialises to JSON").into()
}

// The encoders are generic over the response type only, so that operations with the same response
// type share their code.
fn json_encoder<A: Serialize + 'static>(
    revision: fn(&A) -> Option<Revision>,
) -> Box<dyn Fn(AnyAnswer) -> Answer + Send + Sync> {
    Box::new(move |answer| {
        let answer = answer.into_inner();
        Answer {
            revision: revision(&answer),
            bytes: to_json(&answer),
        }
    })
}

fn encode_message<A: Wire + 'static>(answer: AnyAnswer) -> Reply {
    let message = answer.into_inner::<A>().into_message();
    Box::new(move |out| message.encode(out).expect("the buffer grows as needed"))
}

fn encode_items<I: 'static>(items: AnyAnswer, encode: fn(I) -> Bytes) -> EncodedItems {
    let items: BoxStream<'static, Result<I>> = items.into_inner();
    items.map(move |item| item.map(encode)).boxed()
}

fn schemas_of<O: JsonSchema, A: JsonSchema>() -> Schemas {
    Schemas {
        request: SchemaGenerator::subschema_for::<O>,
        answer: SchemaGenerator::subschema_for::<A>,
    }
}
