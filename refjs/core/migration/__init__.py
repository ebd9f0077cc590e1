"""Everything that refjs knows about the files of earlier store formats (docs/internals/storage.md).

- ``stores`` converts a store at its first start, and finishes an interrupted conversion.
- ``salting`` converts one log or segment of formats 1 to 4.
- ``checkpoints`` translates a checkpoint of formats 1 to 5, which the stream then replaces.
- ``old_entries`` remembers where the entries of formats 1 to 5 end in a Raft log.

Only ``replica.store_opening`` imports these modules, and only after it has found something old.
"""
