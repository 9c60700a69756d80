//! Compares a tiny BERT model with the results that Hugging Face Transformers computed for it.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::files::{CONFIG, SAFETENSORS, read_json};
use crate::{in_folder, reranker_in_folder};

const TEXT: &str = "cat sees dog";

fn tiny() -> &'static Path {
    concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../tests/reference/tiny-bert"
    )
    .as_ref()
}

/// Copies the cross-encoder as an embedding model, with changes to its configuration.
fn embedding_model(changes: &[(&str, Value)]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    for file in ["tokenizer.json", SAFETENSORS] {
        fs::copy(tiny().join(file), folder.path().join(file)).unwrap();
    }
    let mut config = read_json(tiny(), CONFIG).unwrap();
    config["architectures"] = json!(["BertModel"]);
    for (name, value) in changes {
        config[*name] = value.clone();
    }
    write(&folder, CONFIG, &config);
    folder
}

fn write(folder: &TempDir, file: &str, json: &Value) {
    let path = folder.path().join(file);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, json.to_string()).unwrap();
}

#[track_caller]
fn assert_recorded(vector: &[f32], name: &str) {
    let expected = read_json(tiny(), "expected.json").unwrap()[name].take();
    let expected: Vec<f32> = serde_json::from_value(expected).unwrap();
    assert_eq!(vector.len(), expected.len());
    let is_close = vector
        .iter()
        .zip(&expected)
        .all(|(a, b)| (a - b).abs() < 1e-3);
    assert!(is_close, "{vector:?} is not {expected:?}");
}

#[tokio::test]
async fn pooling_and_prefixes_match_the_reference() {
    let folder = embedding_model(&[]);
    let plain = in_folder(folder.path()).unwrap();
    assert_recorded(&plain.embed_query(TEXT.into()).await.unwrap(), "sum");

    let prompts = json!({"prompts": {"query": "query: ", "document": "passage: "}});
    write(&folder, "config_sentence_transformers.json", &prompts);
    let pooling = json!({"pooling_mode_cls_token": true, "pooling_mode_mean_tokens": false});
    write(&folder, "1_Pooling/config.json", &pooling);
    let model = in_folder(folder.path()).unwrap();
    let query = model.embed_query(TEXT.into()).await.unwrap();
    assert_recorded(&query, "first_of_query");
    let passages = model.embed(vec![TEXT.into()]).await.unwrap();
    assert_recorded(&passages[0], "first_of_passage");
    assert_ne!(model.model(), plain.model());
}

#[tokio::test]
async fn texts_may_be_longer_than_the_input_of_the_model() {
    let texts = ["dog", "bird"].map(|last| "cat ".repeat(20) + last);
    let model = in_folder(embedding_model(&[]).path()).unwrap();
    let vectors = model.embed(texts.to_vec()).await.unwrap();
    assert_ne!(vectors[0], vectors[1]);

    let reranker = reranker_in_folder(tiny()).unwrap();
    let scores = reranker.relevance(&texts[0], texts.to_vec()).await.unwrap();
    assert_eq!(scores[0], scores[1]);
}

#[test]
fn unsuitable_models_are_refused_with_the_reason() {
    let refusal = |folder: &Path| in_folder(folder).err().unwrap().to_string();
    for (change, reason) in [
        (("model_type", json!("mpnet")), "only plain BERT"),
        (("num_attention_heads", json!(0)), "positive number"),
        (("num_attention_heads", json!(3)), "multiple"),
        (("num_hidden_layers", json!(u64::MAX)), "encoder.layer.2"),
        (("hidden_size", json!(16)), "word_embeddings"),
    ] {
        let said = refusal(embedding_model(&[change]).path());
        assert!(said.contains(reason), "{said}");
    }
    assert!(refusal(tiny()).contains("search.reranker"));
    let said = reranker_in_folder(embedding_model(&[]).path()).err();
    assert!(said.unwrap().to_string().contains("cross-encoder"));
}
