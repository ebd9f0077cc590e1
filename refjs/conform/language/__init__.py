"""The language of test vectors: their files, their limits, and the patterns that replies must match."""
