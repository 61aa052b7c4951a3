package protocol

import (
	"time"

	"github.com/versity/versitygw/backend"
	"github.com/versity/versitygw/s3err"

	"github.com/capstan-fs/capstan/internal/app/s3/store"
)

// checkRead applies the conditions of a read. HTTP dates have whole seconds.
func checkRead(o *store.Object, conditions backend.PreConditions) error {
	if since := conditions.IfUnmodeSince; since != nil { // the library would fail the object's own date
		conditions.IfUnmodeSince = new(since.Add(time.Nanosecond))
	}
	return backend.EvaluatePreconditions(o.ETag, o.Modified.Truncate(time.Second), conditions)
}

func writeCondition(ifMatch, ifNoneMatch *string) store.Condition {
	if ifMatch == nil && ifNoneMatch == nil {
		return nil
	}
	return func(current *store.Object) error {
		var etag string
		if current != nil {
			etag = comparedETag(current, ifMatch)
		}
		return backend.EvaluateObjectPutPreconditions(etag, ifMatch, ifNoneMatch, current != nil)
	}
}

// comparedETag lets "*" match any object.
func comparedETag(o *store.Object, ifMatch *string) string {
	if ifMatch != nil && *ifMatch == "*" {
		return "*"
	}
	return o.ETag
}

func deleteCondition(conditions backend.ObjectDeletePreconditions) store.Condition {
	if conditions == (backend.ObjectDeletePreconditions{}) {
		return nil
	}
	return func(current *store.Object) error {
		switch {
		case current != nil:
			return backend.EvaluateObjectDeletePreconditions(comparedETag(current, conditions.IfMatch), current.Modified, current.Size, conditions)
		case conditions.IfMatch != nil: // of two such deletions only one succeeds
			return s3err.GetAPIError(s3err.ErrNoSuchKey)
		}
		return nil
	}
}
