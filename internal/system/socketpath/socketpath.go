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

// Find is like Configured, but returns the default socket if the configuration cannot be read. A producer often has no
// right to read it.
func Find() string {
	if path, err := Configured(); err == nil {
		return path
	}
	return Default()
}

// Configured returns the socket that a daemon with this environment and working directory listens on. It fails if that
// depends on a configuration that it cannot read, unless that is the package's.
func Configured() (string, error) {
	if path := cmp.Or(os.Getenv("WEIR_SOCKET"), os.Getenv("WEIR_SOCKET_PATH")); path != "" {
		return path, nil
	}
	file, err := readConfig()
	dir := cmp.Or(os.Getenv("WEIR_DATA_DIR"), os.Getenv("WEIR_WAB_DIR"), file.WAB.Dir)
	switch {
	case file.Socket.Path != "":
		return file.Socket.Path, nil
	case dir != "":
		return In(dir), nil
	case ConfigFile() == PackagedConfig:
		return packagedSocket, nil
	case err != nil:
		return "", err
	}
	return In(defaultDataDir), nil
}

// readConfig returns what the daemon's file, or else its text in the environment, says about the socket.
func readConfig() (config, error) {
	if file := ConfigFile(); file != "" {
		return decode[config](file)
	}
	var c config
	if _, err := toml.Decode(os.Getenv(TextVariable), &c); err != nil {
		return config{}, invalid(TextVariable)
	}
	return c, nil
}

// invalid leaves out the parser's error, which may quote a secret.
func invalid(origin string) error { return errors.New(origin + " is not a valid configuration") }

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
func SettingsIn(file string) Settings {
	c, _ := decode[struct{ Socket Settings }](file)
	return c.Socket
}

// config is the part of a configuration file that locates the socket.
type config struct {
	Socket struct{ Path string }
	WAB    struct{ Dir string }
}

// decode returns the zero value with an error.
func decode[T any](path string) (empty T, err error) {
	f, err := os.Open(path)
	if err != nil {
		return empty, err
	}
	defer f.Close() // read-only
	var c T
	if _, err := toml.NewDecoder(io.LimitReader(f, maxConfigBytes)).Decode(&c); err != nil {
		return empty, invalid(path)
	}
	return c, nil
}
