package ownership

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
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
	others       windows.ACCESS_MASK // the rights that any broad group has; see isNamed

	// sharers are the single accounts, apart from trusted ones, that own the file or were given write access to it.
	sharers []string
	// kept are the entries, in SDDL, that give no access to a broad group.
	kept []string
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
		if !a.ownerTrusted && isNamed(owner) {
			a.sharers = append(a.sharers, a.owner)
		}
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
		a.add(entry, user)
	}
	return a, nil
}

func (a *access) add(entry *windows.ACCESS_ALLOWED_ACE, user *windows.SID) {
	account := (*windows.SID)(unsafe.Pointer(&entry.SidStart)) // valid only in entries that allow or deny
	allows := entry.Header.AceType == windows.ACCESS_ALLOWED_ACE_TYPE
	applies := entry.Header.AceFlags&windows.INHERIT_ONLY_ACE == 0
	switch {
	case entry.Header.AceType == windows.ACCESS_DENIED_ACE_TYPE:
		a.kept = append(a.kept, entryText("D", entry, account))
	case allows && isTrusted(account, user):
		a.kept = append(a.kept, entryText("A", entry, account))
	case allows && isNamed(account):
		a.kept = append(a.kept, entryText("A", entry, account))
		if entry.Mask&writeRights != 0 && !slices.Contains(a.sharers, account.String()) {
			a.sharers = append(a.sharers, account.String())
		}
	case applies:
		a.others |= entry.Mask
	}
}

// entryText returns an entry in SDDL, as one that is no longer inherited from the parent.
func entryText(kind string, entry *windows.ACCESS_ALLOWED_ACE, account *windows.SID) string {
	flags := ""
	for bit, name := range []string{"OI", "CI", "NP", "IO"} { // in the order of their bits
		if entry.Header.AceFlags&(1<<bit) != 0 {
			flags += name
		}
	}
	return fmt.Sprintf("(%s;%s;%#x;;;%s)", kind, flags, uint32(entry.Mask), account)
}

// isNamed reports whether an identifier is that of one user or service, or of a group that an administrator has made.
// Access for it is somebody's decision, as when an installer names a service's account. Any other is a broad group,
// such as Users, to which a directory gives access by default.
func isNamed(account *windows.SID) bool {
	const localService, networkService, allServices = "S-1-5-19", "S-1-5-20", "S-1-5-80-0"
	const localOrDomain, service, applicationPool, entraID = "S-1-5-21-", "S-1-5-80-", "S-1-5-82-", "S-1-12-1-"
	const administrator, domainAdmins, firstCreated = 500, 512, 1000
	text := account.String()
	if strings.HasPrefix(text, localOrDomain) {
		number := account.SubAuthority(uint32(account.SubAuthorityCount()) - 1)
		return number == administrator || number == domainAdmins || number >= firstCreated
	}
	isOneService := strings.HasPrefix(text, service) && text != allServices
	isService := text == localService || text == networkService || isOneService
	return isService || strings.HasPrefix(text, applicationPool) || strings.HasPrefix(text, entraID)
}

// isTrusted counts the system and the administrators as root, since they can take any file.
func isTrusted(account, user *windows.SID) bool {
	const system, administrators, ownerRights = "S-1-5-18", "S-1-5-32-544", "S-1-3-4"
	return account.Equals(user) || slices.Contains([]string{system, administrators, ownerRights}, account.String())
}

// Private returns the attributes of a new file or directory that only this user and the system can use. It inherits
// nothing from its parent.
func Private() (*windows.SecurityAttributes, error) { return access{}.forNewFile() }

// PrivateIn is like Private, but the file also stays open to the accounts that were given write access to dir.
// Otherwise one run by an administrator would leave files that lock the service out.
func PrivateIn(dir string) (*windows.SecurityAttributes, error) {
	a, err := accessOf(dir)
	if err != nil {
		return nil, err
	}
	return a.forNewFile()
}

// forNewFile returns the attributes of a new file or directory, given the access to its parent.
func (a access) forNewFile() (*windows.SecurityAttributes, error) {
	user, err := currentUser()
	if err != nil {
		return nil, err
	}
	text := "O:" + user + "D:P" + fullAccess(user, "SY")
	if len(a.sharers) > 0 {
		// The default owner of an administrator's file is Administrators, which the service trusts.
		text = "D:P" + fullAccess(user, "SY", "BA") + fullAccess(a.sharers...)
	}
	descriptor, err := windows.SecurityDescriptorFromString(text)
	if err != nil {
		return nil, err
	}
	attributes := &windows.SecurityAttributes{SecurityDescriptor: descriptor}
	attributes.Length = uint32(unsafe.Sizeof(*attributes))
	return attributes, nil
}

// withoutBroadGroups returns the list of a file without the access of others. This user and the system may have had
// theirs through such a group, so they get entries of their own.
func (a access) withoutBroadGroups() (*windows.SECURITY_DESCRIPTOR, error) {
	user, err := currentUser()
	if err != nil {
		return nil, err
	}
	return windows.SecurityDescriptorFromString("D:P" + strings.Join(a.kept, "") + fullAccess(user, "SY"))
}

func fullAccess(accounts ...string) (entries string) {
	for _, account := range accounts {
		entries += "(A;OICI;FA;;;" + account + ")"
	}
	return entries
}

func currentUser() (string, error) {
	token, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return "", err
	}
	return token.User.Sid.String(), nil
}
