package ownership

import "errors"

// ErrForeign means that another user owns the file or directory, or can write to it.
var ErrForeign = errors.New("other users could change it")
