//go:build linux || darwin

package service

import (
	"errors"
	"fmt"

	"github.com/weir-agent/weir/internal/system/ownership"
)

// Foreign prefixes err with the setting key if err is about a path that other users could change.
// It returns other errors unchanged.
func Foreign(key string, err error) error {
	if errors.Is(err, ownership.ErrForeign) {
		return fmt.Errorf("%s: %w", key, err)
	}
	return err
}
