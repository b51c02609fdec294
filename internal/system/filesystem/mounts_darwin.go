package filesystem

// readLayers returns nil, because macOS has no mount namespaces.
func readLayers() []layer { return nil }
