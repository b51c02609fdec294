//go:build linux || darwin || freebsd

package ownership

import (
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
)

// othersCanWrite reports whether the permissions let anybody but the owner write. Many systems give
// each user a private group and the umask 002, so the group's permission alone does not say.
func othersCanWrite(path string, info fs.FileInfo) bool {
	switch info.Mode().Perm() & othersWrite {
	case 0:
		return false
	case groupWrite:
		return mayHaveACL(path) || !hasPrivateGroup(info)
	}
	return true
}

// hasPrivateGroup reads the account files, because package os/user cannot list a group's members. A
// group from a directory service is not in them, and so counts as shared.
func hasPrivateGroup(info fs.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return false
	}
	users, err := os.ReadFile("/etc/passwd")
	if err != nil {
		return false
	}
	groups, err := os.ReadFile("/etc/group")
	if err != nil {
		return false
	}
	return isPrivateGroup(string(users), string(groups), fmt.Sprint(st.Uid), fmt.Sprint(st.Gid))
}

// The fields of a line in /etc/passwd and /etc/group.
const (
	nameField         = 0
	idField           = 2
	primaryGroupField = 3 // of a user
	membersField      = 3 // of a group
)

// isPrivateGroup reports whether gid is the primary group of the user uid, has that user's name, and
// has no other member.
func isPrivateGroup(passwdFile, groupFile, uid, gid string) bool {
	users := entriesWith(passwdFile, primaryGroupField, gid)
	groups := entriesWith(groupFile, idField, gid)
	if len(users) != 1 || len(groups) != 1 {
		return false
	}
	user, group := users[0], groups[0]
	alone := slices.Contains([]string{"", user[nameField]}, group[membersField])
	return user[idField] == uid && group[nameField] == user[nameField] && alone
}

// entriesWith returns the lines of an account file in which a field has the value.
func entriesWith(file string, field int, value string) (entries [][]string) {
	for line := range strings.Lines(file) {
		entry := strings.Split(strings.TrimSpace(line), ":")
		if len(entry) > membersField && entry[field] == value {
			entries = append(entries, entry)
		}
	}
	return entries
}
