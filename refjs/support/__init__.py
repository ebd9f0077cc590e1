"""Code that several tools share, and that has no part in the rules of JetStream.

- ``processes`` starts and supervises servers and workers.
- ``terminal`` escapes text and shows progress, and ``input_files`` reads the files that users name.
- ``driver`` runs one broker in virtual time, and ``frames`` converts its frames to text.
- ``lazy_names`` re-exports names on demand.
"""
