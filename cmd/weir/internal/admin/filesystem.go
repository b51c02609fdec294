package admin

// FileSystem describes the file system of the data directory. It never affects the level or readiness.
type FileSystem struct {
	// Type is the operating system's name for it, such as ext4 or fuse.sshfs. It is empty if unknown.
	Type string `json:"type"`
	// Caveat says what an ack is worth there. It is empty if a sync makes a record durable.
	Caveat string `json:"caveat,omitempty"`
}
