package ownership

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/windows"
)

const elsewhere = "use a new directory on NTFS, such as one in %LocalAppData%"

// CheckFolder returns an ErrForeign unless this user, the system or an administrator owns the directory, and no broad
// group can modify it. Windows has no sticky directories.
func CheckFolder(path string, _ bool) error {
	a, err := accessOf(path)
	switch {
	case err != nil:
		return err
	case !a.ownerTrusted:
		return fmt.Errorf("%s belongs to %s: %w; run this program as that user, or %s", path, a.owner, ErrForeign, elsewhere)
	case a.others&writeRights != 0:
		return fmt.Errorf("%s grants write access to a group such as Users: %w; remove it with icacls, or %s", path,
			ErrForeign, elsewhere)
	}
	return nil
}

// CheckFile is like CheckFolder, but for a file.
func CheckFile(path string, _ fs.FileInfo) error { return CheckFolder(path, false) }

// Tighten is MakePrivate. A copied file gets the permissions of its new place, so it is not private as it is on Unix.
func Tighten(path string) (was fs.FileMode, changed bool, err error) { return MakePrivate(path) }

// MakePrivate takes their access to a file or directory from broad groups, unless another user owns it. Named
// accounts and Administrators keep theirs. was is the mode that comes closest to its former permissions.
func MakePrivate(path string) (was fs.FileMode, changed bool, err error) {
	a, err := accessOf(path)
	if err != nil || !a.ownerTrusted || a.others&(readRights|writeRights) == 0 {
		return 0, false, err
	}
	was = 0o644
	if a.others&writeRights != 0 {
		was = 0o666
	}
	if err := setPrivate(path, a); err != nil {
		return was, false, &fs.PathError{Op: "restrict", Path: path, Err: err}
	}
	return was, true, nil
}

// SetNamedSecurityInfo would also change every file below a directory, and some may be those of other programs.
var setFileSecurity = windows.NewLazySystemDLL("advapi32.dll").NewProc("SetFileSecurityW")

func setPrivate(path string, a access) error {
	private, err := a.withoutBroadGroups()
	if err != nil {
		return err
	}
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return err
	}
	const part = windows.DACL_SECURITY_INFORMATION | windows.PROTECTED_DACL_SECURITY_INFORMATION
	descriptor := unsafe.Pointer(private)
	succeeded, _, err := setFileSecurity.Call(uintptr(unsafe.Pointer(name)), part, uintptr(descriptor))
	if succeeded == 0 {
		return err
	}
	return nil
}

// Mkdir creates a directory with the permissions of Private.
func Mkdir(path string) error {
	private, err := Private()
	if err != nil {
		return err
	}
	return mkdir(path, private)
}

// MkdirIn creates a directory below dir, with the permissions of PrivateIn.
func MkdirIn(dir, path string) error {
	private, err := PrivateIn(dir)
	if err != nil {
		return err
	}
	return mkdir(path, private)
}

func mkdir(path string, private *windows.SecurityAttributes) error {
	name, err := windows.UTF16PtrFromString(path)
	if err == nil {
		err = windows.CreateDirectory(name, private)
	}
	if err != nil {
		return &fs.PathError{Op: "mkdir", Path: path, Err: err}
	}
	return nil
}

// FollowLink returns the target of path if its last element is a symbolic link or a junction, and otherwise path. It
// returns an ErrForeign if the link belongs to another user, who would so choose where we write.
func FollowLink(path string) (string, error) {
	link := filepath.Clean(path)
	target, err := os.Readlink(link)
	if err != nil {
		return path, nil // it is no link, or opening it reports the error
	}
	a, err := accessOf(link)
	if err != nil {
		return "", err
	}
	if !a.ownerTrusted {
		return "", fmt.Errorf("the link %s belongs to %s: %w; use the path that it points to", path, a.owner, ErrForeign)
	}
	if !filepath.IsAbs(target) { // unlike that of a junction, which EvalSymlinks does not follow
		return filepath.EvalSymlinks(link)
	}
	return target, nil
}
