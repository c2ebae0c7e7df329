//! Plans a group's cycles over the public graph.
