//! The models that `nexus models` offers, with the size and hash of every file.

use std::path::Path;

#[derive(Debug)]
pub(super) struct Model {
    pub name: &'static str,
    pub description: &'static str,
    pub license: &'static str,
    /// The node's setting that selects the model.
    pub setting: &'static str,
    /// The feature that the node needs beyond its default build.
    pub feature: Option<&'static str>,
    pub source: Source,
    pub files: &'static [Pinned],
    /// The names and contents of configuration files that the publisher gives only in prose.
    pub written: &'static [(&'static str, &'static str)],
}

#[derive(Debug)]
pub(super) enum Source {
    HuggingFace {
        repository: &'static str,
        commit: &'static str,
    },
    /// A zip archive that contains the files.
    Archive(Pinned),
}

/// A file whose content is known in advance.
#[derive(Debug)]
pub(super) struct Pinned {
    /// The file's name in the model's folder.
    pub name: &'static str,
    /// The file's path in the source, or the URL of an archive.
    pub from: &'static str,
    pub bytes: u64,
    pub sha256: &'static str,
}

impl Model {
    pub(super) fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }

    /// Returns whether a folder has all the files with the right sizes. It does not read them.
    pub(super) fn is_in(&self, folder: &Path) -> bool {
        self.files.iter().all(|file| {
            let found = folder.join(file.name).metadata();
            found.is_ok_and(|found| found.len() == file.bytes)
        })
    }
}

pub(super) fn find(name: &str) -> Result<&'static Model, String> {
    let found = MODELS.iter().find(|model| model.name == name);
    found.ok_or_else(|| {
        let names: Vec<_> = MODELS.iter().map(|model| model.name).collect();
        format!("expected one of {}", names.join(", "))
    })
}

pub(super) static MODELS: &[Model] = &[
    Model {
        name: "wordllama",
        description: "English, fastest (WordLlama, a static model)",
        license: "MIT",
        setting: "search.embedder",
        feature: None,
        source: Source::Archive(Pinned {
            name: "wordllama.whl",
            from: "https://files.pythonhosted.org/packages/8e/68/\
                   c449826f8b8ba8cea65f2efc05b049c155e00dd3f17b6454ffbd9ba6652a/\
                   wordllama-0.4.0.post1-cp311-cp311-manylinux2014_x86_64.manylinux_2_17_x86_64.whl",
            bytes: 19_155_170,
            sha256: "42c2c88907ace0b0681ac6f9092d6a300a6409a5d2d61071a3fb5e7159370c97",
        }),
        files: &[
            Pinned {
                name: "model.safetensors",
                from: "wordllama/weights/l2_supercat_256.safetensors",
                bytes: 16_384_096,
                sha256: "64b47a2dc493cb8e85944076601189739852d7b64e0e1eedcb1937a251cd9fd5",
            },
            Pinned {
                name: "tokenizer.json",
                from: "wordllama/tokenizers/l2_supercat_tokenizer_config.json",
                bytes: 1_842_796,
                sha256: "93248f2a9ec36c7b35f700a033d5f36228aae48db61aee31007fa49062cdeb68",
            },
        ],
        written: &[],
    },
    Model {
        name: "minilm",
        description: "English, balanced (all-MiniLM-L6-v2 in 8 bits)",
        license: "Apache-2.0",
        setting: "search.embedder",
        feature: Some("driver-onnx"),
        source: Source::HuggingFace {
            repository: "Xenova/all-MiniLM-L6-v2",
            commit: "751bff37182d3f1213fa05d7196b954e230abad9",
        },
        files: &[
            Pinned {
                name: "tokenizer.json",
                from: "tokenizer.json",
                bytes: 711_661,
                sha256: "da0e79933b9ed51798a3ae27893d3c5fa4a201126cef75586296df9b4d2c62a0",
            },
            Pinned {
                name: "model.onnx",
                from: "onnx/model_quantized.onnx",
                bytes: 22_972_370,
                sha256: "afdb6f1a0e45b715d0bb9b11772f032c399babd23bfc31fed1c170afc848bdb1",
            },
        ],
        written: &[],
    },
    Model {
        name: "e5-small",
        description: "English, most accurate (e5-small-v2)",
        license: "MIT",
        setting: "search.embedder",
        feature: Some("driver-onnx"),
        source: Source::HuggingFace {
            repository: "intfloat/e5-small-v2",
            commit: "ffb93f3bd4047442299a41ebb6fa998a38507c52",
        },
        files: &[
            Pinned {
                name: "sentence_bert_config.json",
                from: "sentence_bert_config.json",
                bytes: 57,
                sha256: "948201d8329907aae938fa62f9ceeed53f5694dacc2b87b9f3b78b37ee986529",
            },
            Pinned {
                name: "config.json",
                from: "config.json",
                bytes: 615,
                sha256: "5dfb0363cd0243be179c03bcaafd1542d0fbb95e8cbcf575fff3e229342adc2f",
            },
            Pinned {
                name: "tokenizer.json",
                from: "tokenizer.json",
                bytes: 711_396,
                sha256: "d241a60d5e8f04cc1b2b3e9ef7a4921b27bf526d9f6050ab90f9267a1f9e5c66",
            },
            Pinned {
                name: "model.safetensors",
                from: "model.safetensors",
                bytes: 133_466_304,
                sha256: "45bfa60070649aae2244fbc9d508537779b93b6f353c17b0f95ceccb1c5116c1",
            },
        ],
        written: &[(
            "config_sentence_transformers.json",
            r#"{"prompts": {"query": "query: ", "document": "passage: "}}"#,
        )],
    },
    Model {
        name: "multilingual",
        description: "50 languages (paraphrase-multilingual-MiniLM-L12-v2)",
        license: "Apache-2.0",
        setting: "search.embedder",
        feature: Some("driver-onnx"),
        source: Source::HuggingFace {
            repository: "sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2",
            commit: "e8f8c211226b894fcb81acc59f3b34ba3efd5f42",
        },
        files: &[
            Pinned {
                name: "sentence_bert_config.json",
                from: "sentence_bert_config.json",
                bytes: 53,
                sha256: "70f4448f31320443fe3557cacea5abf2dcc4915dda8c80646bec9f3bb0aa5a1f",
            },
            Pinned {
                name: "config.json",
                from: "config.json",
                bytes: 645,
                sha256: "6300193cb75e01cf80c96decef7187dfb33094d97cc1490b7ead6ff134476e4e",
            },
            Pinned {
                name: "tokenizer.json",
                from: "tokenizer.json",
                bytes: 9_081_518,
                sha256: "2c3387be76557bd40970cec13153b3bbf80407865484b209e655e5e4729076b8",
            },
            Pinned {
                name: "model.safetensors",
                from: "model.safetensors",
                bytes: 470_641_600,
                sha256: "eaa086f0ffee582aeb45b36e34cdd1fe2d6de2bef61f8a559a1bbc9bd955917b",
            },
        ],
        written: &[],
    },
    Model {
        name: "ms-marco",
        description: "English reranker (ms-marco-MiniLM-L6-v2)",
        license: "Apache-2.0",
        setting: "search.reranker",
        feature: Some("driver-onnx"),
        source: Source::HuggingFace {
            repository: "cross-encoder/ms-marco-MiniLM-L6-v2",
            commit: "233902d25c440f23af6f7d6e94d2946bac0bee0a",
        },
        files: &[
            Pinned {
                name: "config.json",
                from: "config.json",
                bytes: 794,
                sha256: "380e02c93f431831be65d99a4e7e5f67c133985bf2e77d9d4eba46847190bacc",
            },
            Pinned {
                name: "tokenizer.json",
                from: "tokenizer.json",
                bytes: 711_396,
                sha256: "d241a60d5e8f04cc1b2b3e9ef7a4921b27bf526d9f6050ab90f9267a1f9e5c66",
            },
            Pinned {
                name: "model.safetensors",
                from: "model.safetensors",
                bytes: 90_870_598,
                sha256: "821d1aa69520101d6e0737f78a042ae25b19e5cb9160701909d10434f4aeb0ae",
            },
        ],
        written: &[],
    },
];
