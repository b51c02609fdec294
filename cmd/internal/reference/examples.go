package reference

import (
	"fmt"
	"strings"
)

// WithExamples puts an example after the first paragraph of each section of a configuration reference. examples has
// each heading of the page, followed by a whole configuration.
func WithExamples(page, examples string) (string, error) {
	const mark = "\n## "
	byHeading := map[string]string{}
	for _, section := range strings.Split("\n"+examples, mark)[1:] {
		heading, example, _ := strings.Cut(section, "\n")
		byHeading[heading] = example
	}
	sections := strings.Split(page, mark)
	for i := 1; i < len(sections); i++ {
		heading, body, _ := strings.Cut(sections[i], "\n\n")
		intro, keys, _ := strings.Cut(body, "\n\n")
		if byHeading[heading] == "" {
			return "", fmt.Errorf("docgen: %s has no example: add one to examples.txt", heading)
		}
		sections[i] = fmt.Sprintf("%s\n\n%s\n\n```toml\n%s```\n\n%s", heading, intro, byHeading[heading], keys)
	}
	return strings.Join(sections, mark), nil
}
