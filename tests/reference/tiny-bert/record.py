"""Writes a tiny BERT cross-encoder with random weights, and what Transformers computes with it.

Run it in this folder. It needs the packages torch and transformers.
"""
import json

import torch
from tokenizers import BertWordPieceTokenizer
from transformers import BertConfig, BertForSequenceClassification

WORDS = "[PAD] [UNK] [CLS] [SEP] query passage : cat dog bird fish sees".split()
QUERY, PASSAGES = "cat", ["cat", "cat sees dog", "bird sees cat", "fish fish sees cat dog"]

tokenizer = BertWordPieceTokenizer({word: number for number, word in enumerate(WORDS)})
with open("tokenizer.json", "w") as file:
    print(tokenizer.to_str(), file=file)
torch.manual_seed(1)
config = BertConfig(vocab_size=len(WORDS), hidden_size=8, num_hidden_layers=2, num_attention_heads=2,
                    intermediate_size=12, max_position_embeddings=16, num_labels=1)
model = BertForSequenceClassification(config).eval().requires_grad_(False)
for name, weights in model.named_parameters():
    weights.normal_(1 if "LayerNorm.weight" in name else 0, 0.1 if "bias" in name else 0.5)
model.save_pretrained(".")


def run(network, *texts):
    tokens = tokenizer.encode(*texts)
    return network(torch.tensor([tokens.ids]), token_type_ids=torch.tensor([tokens.type_ids]))[0][0]


with open("expected.json", "w") as file:
    json.dump({
        "relevance_to_cat": {text: run(model, QUERY, text).sigmoid().item() for text in PASSAGES},
        "sum": run(model.bert, "cat sees dog").sum(0).tolist(),
        "first_of_query": run(model.bert, "query: cat sees dog")[0].tolist(),
        "first_of_passage": run(model.bert, "passage: cat sees dog")[0].tolist(),
    }, file, indent=1)
    file.write("\n")
