"""Checks the public items of `quorate` and `quorate-raft` against those of earlier releases.

| module | contents |
|---|---|
| `cargo` | lets rustdoc describe a release or the present sources, and compiles uses |
| `library` | finds the public paths in such a description |
| `syntax` | writes its types and bounds in Rust |
| `uses` | one line of Rust for each item |
| `releases` | the recorded uses of the releases |
| `lists` | the files with the accepted differences |
"""
