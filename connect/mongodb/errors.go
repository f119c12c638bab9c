package mongodb

import (
	"context"
	"errors"
	"strings"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
)

const duplicateKey = 11000

// Error codes of the server.
var (
	// denied means a failed login or a missing privilege.
	denied = map[int]bool{13: true, 18: true, 8000: true}
	// transient means that the server is stepping down, shutting down or busy.
	transient = map[int]bool{6: true, 7: true, 24: true, 46: true, 50: true, 63: true, 64: true, 89: true, 91: true, 112: true, 133: true, 146: true, 175: true, 189: true,
		202: true, 262: true, 9001: true, 10107: true, 11600: true, 11601: true, 11602: true, 13388: true, 13435: true, 13436: true, 16500: true}
	// unwritable is reported for a document but concerns the collection: an illegal operation, a missing shard key, a bad name, a view, blocked writes, a
	// quota or a full disk.
	unwritable = map[int]bool{20: true, 61: true, 72: true, 73: true, 166: true, 371: true, 12501: true, 14031: true}
)

// malformed reports whether a whole request failed because of one of its documents, which is too large, too deeply nested or invalid.
func malformed(err error) bool {
	var server mongo.ServerError
	if errors.As(err, &server) && (server.HasErrorCode(15) || server.HasErrorCode(22) || server.HasErrorCode(10334)) {
		return true
	}
	// The driver has no types for these errors.
	return strings.Contains(err.Error(), "document is too large") || strings.Contains(err.Error(), "cannot contain keys beginning with")
}

// explain makes an error of the driver one of ours; nil stays nil.
func explain(err error, format string, args ...any) error {
	var server mongo.ServerError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled):
		return err
	case strings.Contains(err.Error(), "auth error"): // the driver has no type for it while it connects
		return fault.Wrap(fault.Invalid, err, format, args...)
	case errors.As(err, &server) && !mongo.IsNetworkError(err) && !mongo.IsTimeout(err):
		for code := range denied {
			if server.HasErrorCode(code) {
				return fault.Wrap(fault.Invalid, err, format, args...)
			}
		}
		for code := range transient {
			if server.HasErrorCode(code) {
				return connect.Outage(err, format, args...)
			}
		}
		return fault.Wrap(fault.Invalid, err, format, args...)
	}
	return connect.Outage(err, format, args...)
}
