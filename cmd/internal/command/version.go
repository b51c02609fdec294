package command

import (
	"encoding/json"
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"
)

// BuildInfo describes the running binary.
type BuildInfo struct {
	Version string  `json:"version"`
	Commit  string  `json:"commit"`         // ends in "+changes" if the tree was dirty
	Wire    *uint64 `json:"wire,omitempty"` // weida's protocol version
	Go      string  `json:"go"`
	OS      string  `json:"os"`
	Arch    string  `json:"arch"`
}

// The linker sets these in release builds (deploy/build.sh). Other builds fall back on the
// toolchain's build information.
var release, commit string

// Build returns information about the running binary.
func Build() BuildInfo {
	b := BuildInfo{
		Version: "unknown", Commit: "unknown", Go: runtime.Version(), OS: runtime.GOOS,
		Arch: runtime.GOARCH,
	}
	if release != "" {
		b.Version, b.Commit = release, commit
		return b
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}
	b.Version = info.Main.Version
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Commit = s.Value
		case "vcs.modified":
			if s.Value == "true" {
				b.Commit += "+changes"
			}
		}
	}
	return b
}

// Version returns the version command. protocol describes the program's protocol version in the
// text output. If wire is not nil, the JSON output includes it as weida's protocol version.
func Version(program, protocol string, wire *uint64) *cobra.Command {
	cmd := &cobra.Command{
		Use: "version", Short: "Print version, commit and protocol", Example: "  " + program + " version",
	}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		b := Build()
		b.Wire = wire
		if *asJSON {
			return json.NewEncoder(cmd.OutOrStdout()).Encode(b)
		}
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s %s, commit %s, %s, %s %s/%s\n", program, b.Version, b.Commit,
			protocol, b.Go, b.OS, b.Arch)
		return err
	}
	return cmd
}
