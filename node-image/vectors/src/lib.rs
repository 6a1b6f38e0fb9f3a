//! Vector distances and the HNSW graph, for search indexes and vector sets. No I/O and no clock.
