// Package socketpath finds the daemon's socket for the command line and the Go client. docs/guides/clients.md,
// "Finding the socket", gives the order.
package socketpath

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/BurntSushi/toml"
)

const (
	// PackagedConfig is the configuration file of the packaged daemon.
	PackagedConfig = "/etc/weir/weir.toml"
	// TextVariable holds the text of a configuration, which applies unless a file is named.
	TextVariable   = "WEIR_CONFIG_TEXT"
	packagedSocket = "/run/weir/weir.sock"
	defaultDataDir = "weir-data"
	maxConfigBytes = 1 << 20 // the daemon refuses a larger file
)

// In returns the default socket of a data directory.
func In(dataDir string) string { return filepath.Join(dataDir, "weir.sock") }

// Find returns the socket that a daemon with this environment and working directory listens on.
func Find() string {
	if path := cmp.Or(os.Getenv("WEIR_SOCKET"), os.Getenv("WEIR_SOCKET_PATH")); path != "" {
		return path
	}
	file := configured()
	if file.Socket.Path != "" {
		return file.Socket.Path
	}
	if dir := cmp.Or(os.Getenv("WEIR_DATA_DIR"), os.Getenv("WEIR_WAB_DIR"), file.WAB.Dir); dir != "" {
		return In(dir)
	}
	return Default()
}

// configured returns what the daemon's file, or else its text in the environment, says about the socket.
func configured() config {
	if file := ConfigFile(); file != "" {
		return decode[config](file)
	}
	var c config
	if _, err := toml.Decode(os.Getenv(TextVariable), &c); err != nil {
		return config{}
	}
	return c
}

// Default returns the socket to use if no setting names one.
func Default() string {
	if usePackaged() {
		return packagedSocket
	}
	return In(defaultDataDir)
}

// ConfigFile returns the configuration file that describes the daemon, or "" if none is known.
func ConfigFile() string {
	file := os.Getenv("WEIR_CONFIG")
	if file == "" && usePackaged() {
		return PackagedConfig
	}
	return file
}

// usePackaged reports whether the package is installed, and nothing points to another data directory.
func usePackaged() bool {
	_, here := os.Stat(defaultDataDir)
	_, there := os.Stat(PackagedConfig)
	hasOwnSettings := os.Getenv("WEIR_DATA_DIR") != "" || os.Getenv(TextVariable) != ""
	return !hasOwnSettings && errors.Is(here, fs.ErrNotExist) && there == nil
}

// Settings is what a configuration file says about the socket's file.
type Settings struct{ Path, Mode, Group string }

// SettingsIn returns empty settings if the file is unreadable or invalid.
func SettingsIn(file string) Settings { return decode[struct{ Socket Settings }](file).Socket }

// config is the part of a configuration file that locates the socket.
type config struct {
	Socket struct{ Path string }
	WAB    struct{ Dir string }
}

// decode treats an unreadable file as empty, because a producer often has no right to read it.
func decode[T any](path string) (empty T) {
	f, err := os.Open(path)
	if err != nil {
		return empty
	}
	defer f.Close() // read-only
	var c T
	if _, err := toml.NewDecoder(io.LimitReader(f, maxConfigBytes)).Decode(&c); err != nil {
		return empty
	}
	return c
}
