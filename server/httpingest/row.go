package httpingest

import "github.com/millrace/millrace/record/autoschema"

// writer builds the rows of one request. Each protocol adds the methods that convert its messages.
type writer struct {
	autoschema.Writer

	// Only for metrics:
	parts  parts
	direct directSamples
}
