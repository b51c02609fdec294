//go:build !nostamp

package command

// git archive replaces archiveStamp with the commit and its time (.gitattributes).
const archiveStamp = "$Format:%H %ct$"
