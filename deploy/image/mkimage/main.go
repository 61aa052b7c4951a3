// Command mkimage packs directories into a container image, a layer each. The result is an OCI
// archive that also has the manifest that `docker load` reads.
package main

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"io/fs"
	"log"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strconv"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

var (
	entry = flag.String("entrypoint", "", "`program` that the image runs")
	tag   = flag.String("tag", "", "`name` of the image")
	out   = flag.String("o", "", "archive `file` to write")
	arch  = flag.String("arch", runtime.GOARCH, "`architecture` of the programs")
	level = flag.Int("gzip", 6, "compression `level`")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	if *entry == "" || *tag == "" || *out == "" || flag.NArg() == 0 {
		log.Fatal("usage: mkimage -entrypoint PROGRAM -tag NAME -o FILE DIR...")
	}
	tmp, err := os.MkdirTemp("", "mkimage")
	if err == nil {
		err = errors.Join(run(tmp), os.RemoveAll(tmp))
	}
	if err != nil {
		log.Fatal("mkimage: ", err)
	}
}

func run(tmp string) error {
	ref, err := name.NewTag(*tag)
	if err != nil {
		return err
	}
	img, err := build(tmp)
	if err != nil {
		return err
	}
	dir, err := layout.Write(filepath.Join(tmp, "oci"), empty.Index)
	if err != nil {
		return err
	}
	err = dir.AppendImage(img, layout.WithAnnotations(map[string]string{
		"io.containerd.image.name":          *tag,
		"org.opencontainers.image.ref.name": ref.TagStr(),
	}))
	if err != nil {
		return err
	}
	if err := addDockerManifest(dir, img); err != nil {
		return err
	}
	return archive(*out, string(dir))
}

func build(tmp string) (v1.Image, error) {
	var layers []v1.Layer
	for i, dir := range flag.Args() {
		file := filepath.Join(tmp, strconv.Itoa(i))
		if err := archive(file, dir); err != nil {
			return nil, err
		}
		layer, err := tarball.LayerFromFile(file, tarball.WithMediaType(types.OCILayer),
			tarball.WithCompressionLevel(*level))
		if err != nil {
			return nil, err
		}
		layers = append(layers, layer)
	}
	img := mutate.MediaType(empty.Image, types.OCIManifestSchema1)
	img, err := mutate.ConfigFile(mutate.ConfigMediaType(img, types.OCIConfigJSON), &v1.ConfigFile{
		OS:           "linux",
		Architecture: *arch,
		RootFS:       v1.RootFS{Type: "layers"},
		Config:       v1.Config{Entrypoint: []string{*entry}, Env: []string{"PATH=/bin"}},
	})
	if err != nil {
		return nil, err
	}
	return mutate.AppendLayers(img, layers...)
}

func addDockerManifest(dir layout.Path, img v1.Image) error {
	m, err := img.Manifest()
	if err != nil {
		return err
	}
	blob := func(d v1.Descriptor) string { return path.Join("blobs", d.Digest.Algorithm, d.Digest.Hex) }
	desc := tarball.Descriptor{Config: blob(m.Config), RepoTags: []string{*tag}}
	for _, layer := range m.Layers {
		desc.Layers = append(desc.Layers, blob(layer))
	}
	text, err := json.Marshal(tarball.Manifest{desc})
	if err != nil {
		return err
	}
	return dir.WriteFile("manifest.json", text, 0o644)
}

// archive writes dir as a tar file that does not depend on times, owners or the umask.
func archive(file, dir string) error {
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	w, tree := tar.NewWriter(f), os.DirFS(dir)
	err = fs.WalkDir(tree, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		return addEntry(w, tree, name)
	})
	return errors.Join(err, w.Close(), f.Close())
}

func addEntry(w *tar.Writer, tree fs.FS, name string) error {
	info, err := fs.Lstat(tree, name)
	if err != nil {
		return err
	}
	h := &tar.Header{Name: name, Mode: 0o755}
	switch {
	case info.IsDir():
		h.Typeflag = tar.TypeDir
		return w.WriteHeader(h)
	case info.Mode()&fs.ModeSymlink != 0:
		h.Typeflag = tar.TypeSymlink
		if h.Linkname, err = fs.ReadLink(tree, name); err != nil {
			return err
		}
		return w.WriteHeader(h)
	case info.Mode()&0o100 == 0:
		h.Mode = 0o644
	}
	h.Size = info.Size()
	if err := w.WriteHeader(h); err != nil {
		return err
	}
	f, err := tree.Open(name)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, f)
	return errors.Join(err, f.Close())
}
