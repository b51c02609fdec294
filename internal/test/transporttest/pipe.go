package transporttest

import "os"

// TouchPipe opens and closes a Windows named pipe. Wine connects a pipe's first client to an
// instance that is never accepted, so tests call TouchPipe before they dial.
func TouchPipe(name string) {
	if f, err := os.OpenFile(`\\.\pipe\`+name, os.O_RDWR, 0); err == nil {
		_ = f.Close()
	}
}
