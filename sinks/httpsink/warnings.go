package httpsink

// Warnings returns the ways in which the endpoint may report success for a record that it does not
// keep, as far as the options show.
func (o Options) Warnings() []string {
	s, _ := resolve(o) // Check reports the errors
	var all []string
	if s.traits.Warning != "" {
		all = append(all, s.traits.Warning)
	}
	if s.signingSecret().Set() && s.scheme().SignsID() && !s.oneByOne() {
		all = append(all, "webhook-id names a whole batch, and a retry may group the records differently: "+
			`deduplicate each record, or set format = "raw" (docs/sinks/http.md)`)
	}
	return all
}
