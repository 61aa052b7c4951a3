package protocol

import (
	"encoding/base64"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/minio/crc64nvme"
	"github.com/versity/versitygw/s3api/utils"
	"github.com/versity/versitygw/s3err"

	"github.com/capstan-fs/capstan/internal/app/s3/store"
)

const (
	defaultAlgorithm = "CRC64NVME" // as in S3
	fullObject       = string(types.ChecksumTypeFullObject)
	composite        = string(types.ChecksumTypeComposite)
)

// Each input and output of the SDK has a field for each of these, such as ChecksumCRC32.
var algorithms = []string{"CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256", "SHA512", "MD5", "XXHASH64", "XXHASH3", "XXHASH128"}

func checksumField[T any](message *T, algorithm string) **string {
	return reflect.ValueOf(message).Elem().FieldByName("Checksum" + algorithm).Addr().Interface().(**string)
}

// checksumsIn returns those that a message has.
func checksumsIn[T any](message *T) (sums []store.Checksum) {
	for _, algorithm := range algorithms {
		if value := *checksumField(message, algorithm); value != nil {
			sums = append(sums, store.Checksum{Algorithm: algorithm, Value: text(value)})
		}
	}
	return sums
}

// declared returns the checksum of an upload. It has no value if that comes in a trailer, which the
// library verifies.
func declared[T any](upload *T, algorithm types.ChecksumAlgorithm) store.Checksum {
	if sums := checksumsIn(upload); len(sums) > 0 {
		return sums[0]
	}
	return store.Checksum{Algorithm: strings.Clone(string(algorithm))}
}

// show puts a checksum into a message, and returns its type.
func show[T any](message *T, sum store.Checksum) types.ChecksumType {
	if sum.Value == "" || !slices.Contains(algorithms, sum.Algorithm) {
		return ""
	}
	*checksumField(message, sum.Algorithm) = &sum.Value
	return types.ChecksumType(sum.Type)
}

// summed returns a body that computes want's algorithm, and fails at its end unless it has want's
// value, if there is one.
func summed(r io.Reader, size int64, want store.Checksum) (store.Body, error) {
	body, got := store.Body{Size: size}, want
	if size < 0 {
		return body, s3err.GetAPIError(s3err.ErrInvalidRequest)
	}
	if size > store.MaxPartBytes {
		return body, s3err.GetEntityTooLargeErr(size, store.MaxPartBytes)
	}
	if got.Algorithm == "" {
		got.Algorithm = defaultAlgorithm
	}
	var value func() string
	if got.Algorithm == defaultAlgorithm && want.Value == "" { // several times faster than the library's
		hash := crc64nvme.New()
		body.Reader = io.TeeReader(r, hash)
		value = func() string { return base64.StdEncoding.EncodeToString(hash.Sum(nil)) }
	} else {
		hashing, err := utils.NewHashReader(r, want.Value, hashType(got.Algorithm))
		if err != nil {
			return body, s3err.GetAPIError(s3err.ErrInvalidChecksumAlgorithm)
		}
		body.Reader, value = hashing, hashing.Sum
	}
	body.Checksum = func() store.Checksum {
		got.Type, got.Value = fullObject, value()
		return got
	}
	return body, nil
}

func hashType(algorithm string) utils.HashType { return utils.HashType(strings.ToLower(algorithm)) }

// combine computes the checksum of an object from those of its parts.
func combine(kind store.Checksum, parts []store.Part) (store.Checksum, error) {
	if kind.Algorithm == "" {
		kind = store.Checksum{Algorithm: defaultAlgorithm, Type: fullObject}
	}
	if kind.Type == composite {
		sums, err := utils.NewCompositeChecksumReader(hashType(kind.Algorithm))
		for i := 0; err == nil && i < len(parts); i++ {
			err = sums.Process(parts[i].Checksum.Value)
		}
		if err != nil {
			return kind, err
		}
		kind.Value = fmt.Sprintf("%s-%d", sums.Sum(), len(parts))
		return kind, nil
	}
	kind.Value = parts[0].Checksum.Value
	for _, p := range parts[1:] {
		var err error
		kind.Value, err = utils.AddCRCChecksum(types.ChecksumAlgorithm(kind.Algorithm), kind.Value, p.Checksum.Value, p.Size)
		if err != nil {
			return kind, err
		}
	}
	return kind, nil
}
