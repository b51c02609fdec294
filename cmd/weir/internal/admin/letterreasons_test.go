package admin

import "testing"

func TestAGeneralReasonHasNoIDs(t *testing.T) {
	for reason, want := range map[string]string{
		`HTTP 422: {"error":"unknown currency CHF","request_id":"kQzRtw"}`:    `HTTP 422: {"error":"unknown currency CHF","request_id":"*"}`,
		"HTTP 400: bad address2 (3f2504e0-4f89-11d3-9a0c-0305e82c3301)":       "HTTP 400: bad address2 (*)",
		"HTTP 404: no customer 17 or ada@example.com at 2027-01-05T10:00:00Z": "HTTP 404: no customer * or * at *:*:*",
		"HTTP 409: see req_aBcDeFgHiJkLmN, deadbeef, a1 and order-24":         "HTTP 409: see *, *, * and *",
		"ERROR: null in column user_name (SQLSTATE 23502)":                    "ERROR: null in column user_name (SQLSTATE 23502)",
		"HTTP 500: ": "HTTP 500",
	} {
		if got := generalReason(reason); got != want {
			t.Errorf("%s\n got %s\nwant %s", reason, got, want)
		}
	}
}
