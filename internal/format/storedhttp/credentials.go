package storedhttp

import (
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// These match names in lower case.
var (
	// vendorCredential matches the credentials that credentialName does not.
	vendorCredential = regexp.MustCompile(`^x-honeycomb-team$|-dsn$`)
	// signatureName matches a signature and the headers that describe it. It is good only for its own request, and each
	// receiver needs it.
	signatureName = regexp.MustCompile(`signature|-sig$|hmac|algo|key-?id`)
	// credentialParameter is narrower than credentialName, because parameters such as key and author are often data.
	credentialParameter = regexp.MustCompile(`(^|[-_])api[-_]?key$|^((access|auth|api)[-_]?)?token$|^(password|secret)$`)
)

// isSenderCredential reports whether a stored header lets its receiver pose as the sender. Authorization is left out,
// because it is stored only at the user's request.
func isSenderCredential(name string, values []string) bool {
	lower := strings.ToLower(name)
	if len(values) == 0 || lower == "authorization" || eventName.MatchString(lower) || signatureName.MatchString(lower) {
		return false
	}
	return credentialName.MatchString(lower) || vendorCredential.MatchString(lower) ||
		slices.ContainsFunc(values, authorization.MatchString)
}

// WithoutCredentials returns a copy of a stored header that lacks the sender's credentials, except those that are in
// listed or that the header itself marks as Listed.
func WithoutCredentials(header http.Header, listed []string) http.Header {
	kept := maps.Clone(header)
	maps.DeleteFunc(kept, func(name string, values []string) bool {
		isListed := slices.Contains(header[Listed], name) || containsName(listed, name)
		return !isListed && isSenderCredential(name, values)
	})
	return kept
}

// TargetWithoutCredentials is like WithoutCredentials for the query of a target. The rest keeps its order and spelling.
func TargetWithoutCredentials(target string, listed []string) string {
	path, query, hasQuery := strings.Cut(target, "?")
	if !hasQuery {
		return target
	}
	kept := slices.DeleteFunc(strings.Split(query, "&"), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return credentialParameter.MatchString(strings.ToLower(name)) && !containsName(listed, name)
	})
	if len(kept) == 0 {
		return path
	}
	return path + "?" + strings.Join(kept, "&")
}

func containsName(listed []string, name string) bool {
	return slices.ContainsFunc(listed, func(other string) bool { return strings.EqualFold(strings.TrimSpace(other), name) })
}
