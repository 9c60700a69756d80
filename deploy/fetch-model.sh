#!/bin/sh
# Downloads an embedding model for the setting `search.embedder` into a folder, and verifies its SHA-256 hashes.
# `nexus models install` offers these models and more; this script works without `nexus`.
#
#   minilm     all-MiniLM-L6-v2 in int8, 23 MB, Apache-2.0, from Hugging Face; requires a node built with `driver-onnx`
#   wordllama  a static model, 18 MB, MIT, derived from the token vectors of Llama; pip downloads its authors' package
set -eu
[ $# = 2 ] || { echo "usage: $0 minilm|wordllama FOLDER" >&2; exit 2; }

minilm() {
  from=${HF_ENDPOINT:-https://huggingface.co}/Xenova/all-MiniLM-L6-v2/resolve/751bff37182d3f1213fa05d7196b954e230abad9
  curl -fsSL --retry 3 -o model.onnx "$from/onnx/model_quantized.onnx" -o tokenizer.json "$from/tokenizer.json"
}

wordllama() {
  # No code from the package is run. The model files are the same on every platform.
  "${PYTHON:-python3}" -m pip download --quiet --disable-pip-version-check --no-deps --only-binary :all: \
    --platform manylinux2014_x86_64 --python-version 3.11 wordllama==0.4.0.post1
  "${PYTHON:-python3}" -m zipfile -e wordllama-*.whl .
  mv wordllama/weights/l2_supercat_256.safetensors model.safetensors
  mv wordllama/tokenizers/l2_supercat_tokenizer_config.json tokenizer.json
}

case $1 in
  minilm) hashes='afdb6f1a0e45b715d0bb9b11772f032c399babd23bfc31fed1c170afc848bdb1  model.onnx
da0e79933b9ed51798a3ae27893d3c5fa4a201126cef75586296df9b4d2c62a0  tokenizer.json' ;;
  wordllama) hashes='64b47a2dc493cb8e85944076601189739852d7b64e0e1eedcb1937a251cd9fd5  model.safetensors
93248f2a9ec36c7b35f700a033d5f36228aae48db61aee31007fa49062cdeb68  tokenizer.json' ;;
  *) echo "unknown model $1; expected minilm or wordllama" >&2; exit 2 ;;
esac

mkdir -p "$2" && cd "$2"
if ! echo "$hashes" | sha256sum --check --status 2>/dev/null; then
  part=$(mktemp -d "$PWD/.part.XXXXXX") && trap 'rm -rf "$part"' EXIT
  (cd "$part" && "$1" && echo "$hashes" | sha256sum --check --quiet && mv model.* tokenizer.json ..)
fi
echo "$1 is in $PWD"
