package config

import "github.com/weir-agent/weir/internal/setting/expiry"

// CertificateFiles returns the files with certificates that the settings name.
func (c *Config) CertificateFiles() []expiry.File {
	if c.loader == nil {
		return nil
	}
	return expiry.Files(c.loader.Values())
}
