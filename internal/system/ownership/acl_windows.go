package ownership

import (
	"io/fs"
	"slices"
	"unsafe"

	"golang.org/x/sys/windows"
)

const (
	deleteChild = 0x40 // FILE_DELETE_CHILD

	readRights  = windows.FILE_READ_DATA | windows.GENERIC_READ | windows.GENERIC_ALL
	writeRights = windows.FILE_WRITE_DATA | windows.FILE_APPEND_DATA | deleteChild | windows.DELETE | windows.WRITE_DAC |
		windows.WRITE_OWNER | windows.GENERIC_WRITE | windows.GENERIC_ALL
)

// access is what the security descriptor of a file grants.
type access struct {
	owner        string
	ownerTrusted bool
	others       windows.ACCESS_MASK // the rights that any untrusted account has
}

// accessOf describes a link itself, not its target.
func accessOf(path string) (access, error) {
	h, err := openSecurity(path)
	if err != nil {
		return access{}, err
	}
	defer windows.CloseHandle(h)
	a, err := readAccess(h)
	if err != nil {
		return access{}, &fs.PathError{Op: "read the permissions of", Path: path, Err: err}
	}
	return a, nil
}

func openSecurity(path string) (windows.Handle, error) {
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return 0, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	const flags = windows.FILE_FLAG_BACKUP_SEMANTICS | windows.FILE_FLAG_OPEN_REPARSE_POINT
	h, err := windows.CreateFile(name, windows.READ_CONTROL, share, nil, windows.OPEN_EXISTING, flags, 0)
	if err != nil {
		return 0, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return h, nil
}

func readAccess(h windows.Handle) (access, error) {
	const parts = windows.OWNER_SECURITY_INFORMATION | windows.DACL_SECURITY_INFORMATION
	descriptor, err := windows.GetSecurityInfo(h, windows.SE_FILE_OBJECT, parts)
	if err != nil {
		return access{}, err
	}
	return parseAccess(descriptor)
}

// parseAccess ignores the entries that deny, so it can overstate the rights of others but not understate them.
func parseAccess(descriptor *windows.SECURITY_DESCRIPTOR) (access, error) {
	token, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return access{}, err
	}
	user := token.User.Sid
	a := access{owner: "nobody"}
	if owner, _, err := descriptor.Owner(); err == nil && owner != nil {
		a.owner = owner.String()
		a.ownerTrusted = isTrusted(owner, user)
	}
	list, _, err := descriptor.DACL()
	if err != nil || list == nil { // without a list, as on FAT, everybody may do everything
		a.others = windows.GENERIC_ALL
		return a, nil
	}
	for i := range uint32(list.AceCount) {
		var entry *windows.ACCESS_ALLOWED_ACE
		if err := windows.GetAce(list, i, &entry); err != nil {
			return access{}, err
		}
		kind := entry.Header.AceType
		switch {
		case kind == windows.ACCESS_DENIED_ACE_TYPE, entry.Header.AceFlags&windows.INHERIT_ONLY_ACE != 0:
		case kind == windows.ACCESS_ALLOWED_ACE_TYPE && isTrusted((*windows.SID)(unsafe.Pointer(&entry.SidStart)), user):
		default:
			a.others |= entry.Mask
		}
	}
	return a, nil
}

// isTrusted counts the system and the administrators as root, since they can take any file.
func isTrusted(account, user *windows.SID) bool {
	const system, administrators, ownerRights = "S-1-5-18", "S-1-5-32-544", "S-1-3-4"
	return account.Equals(user) || slices.Contains([]string{system, administrators, ownerRights}, account.String())
}

// Private returns the attributes of a new file or directory that only this user and the system can use. It inherits
// nothing from its parent.
func Private() (*windows.SecurityAttributes, error) {
	token, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return nil, err
	}
	user := token.User.Sid.String()
	descriptor, err := windows.SecurityDescriptorFromString("O:" + user + "D:P(A;OICI;FA;;;" + user + ")(A;OICI;FA;;;SY)")
	if err != nil {
		return nil, err
	}
	attributes := &windows.SecurityAttributes{SecurityDescriptor: descriptor}
	attributes.Length = uint32(unsafe.Sizeof(*attributes))
	return attributes, nil
}
