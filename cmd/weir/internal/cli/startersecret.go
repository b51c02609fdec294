package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/internal/setting/pasted"
	"github.com/weir-agent/weir/sinks/httpsink"
)

// maxSecretFiles limits the search for a free name.
const maxSecretFiles = 1000

// placeSecret chooses the file for the password of d, and adds its setting.
func placeSecret(d *pasted.Destination, r command.StarterRequest) (file string, err error) {
	isAskedFor := r.SecretFile != ""
	if d.Secret == "" {
		if isAskedFor {
			d.Notes = append(d.Notes, "the URL has no password, so --save-password has no effect")
		}
		return "", nil
	}
	// The plain HTTP sink takes a password in its URL, so existing scripts install its configuration as one file.
	isPlainHTTP := d.Sink == "http" && d.Text("preset") == "" && isHTTPURL(r.URL)
	if isPlainHTTP && !isAskedFor && (httpsink.Options{URL: r.URL}).Check() == nil {
		d.Settings = []pasted.Setting{{Key: "url", Value: r.URL}}
		d.Warnings = append(d.Warnings, "the configuration contains the password: to keep that in its own file, add "+
			"--save-password weir.password to this command")
		return "", nil
	}
	if r.File == "" && !isAskedFor {
		return "", errors.New("the URL has a password, which needs its own file: run weir config init weir.toml " +
			"with the same flags, or add --save-password weir.password")
	}
	if strings.ContainsAny(d.Secret, "\r\n\x00") || strings.TrimSpace(d.Secret) == "" {
		return "", errors.New("the password is blank, or has a line break or NUL, which its file cannot hold")
	}
	if isAskedFor {
		file, err = filepath.Abs(r.SecretFile)
	} else {
		file, err = freeName(strings.TrimSuffix(r.File, ".toml") + ".password")
	}
	if err != nil {
		return "", fmt.Errorf("file for the password: %w", err)
	}
	d.Set(d.SecretKey, file)
	d.Notes = append(d.Notes, "moved the password to "+file+", which only you can read")
	return file, nil
}

// secretFiles returns the file that placeSecret has chosen for d, if any.
func secretFiles(d pasted.Destination, file string) []command.SecretFile {
	if file == "" {
		return nil
	}
	return []command.SecretFile{{Name: file, Secret: d.Secret}}
}

// freeName returns an absolute path, so that weir can start in any directory. It adds a number if the file exists,
// because another configuration may use that.
func freeName(name string) (string, error) {
	base, err := filepath.Abs(name)
	if err != nil {
		return "", err
	}
	name = base
	for n := range maxSecretFiles {
		if _, err := os.Lstat(name); err != nil { // creating the file reports any other cause
			return name, nil
		}
		name = fmt.Sprintf("%s-%d", base, n+2)
	}
	return "", fmt.Errorf("%d files begin with %s: remove the unused ones", maxSecretFiles, base)
}
