/* mpiio DIR...: the ranks write one file, each through one of the mounts, and verify each other. */
#include <mpi.h>
#include <stdio.h>

enum { WORDS = 47008 / sizeof(int), RECORDS = 40 };
enum mode { SEGMENTED, INTERLEAVED, COLLECTIVE, SIEVED, ATOMIC, MODES };

static int rank, ranks, data[RECORDS][WORDS];

static int word(int mode, int writer, int record, int i) {
	return ((mode * ranks + writer) * RECORDS + record) * WORDS + i + 1;
}

static MPI_Offset offset(int mode, int writer, int record) {
	return sizeof data[0] * (mode == SEGMENTED ? writer * RECORDS + record : record * ranks + writer);
}

static void write_records(MPI_File f, int mode) {
	for (int r = 0; r < RECORDS; r++)
		for (int i = 0; i < WORDS; i++)
			data[r][i] = word(mode, rank, r, i);
	if (mode != COLLECTIVE && mode != SIEVED) {
		for (int r = 0; r < RECORDS; r++)
			MPI_File_write_at(f, offset(mode, rank, r), data[r], WORDS, MPI_INT, MPI_STATUS_IGNORE);
		return;
	}
	MPI_Datatype strided;
	MPI_Type_vector(RECORDS, WORDS, ranks * WORDS, MPI_INT, &strided);
	MPI_Type_commit(&strided);
	MPI_File_set_view(f, offset(mode, rank, 0), MPI_INT, strided, "native", MPI_INFO_NULL);
	/* Data sieving reads, modifies and writes under fcntl locks. */
	(mode == SIEVED ? MPI_File_write : MPI_File_write_all)(f, data, RECORDS * WORDS, MPI_INT, MPI_STATUS_IGNORE);
	MPI_File_set_view(f, 0, MPI_BYTE, MPI_BYTE, "native", MPI_INFO_NULL);
	MPI_Type_free(&strided);
}

static int wrong_words(MPI_File f, int mode, int writer) {
	int wrong = 0;
	for (int r = 0; r < RECORDS; r++) {
		MPI_File_read_at(f, offset(mode, writer, r), data[r], WORDS, MPI_INT, MPI_STATUS_IGNORE);
		for (int i = 0; i < WORDS; i++)
			wrong += data[r][i] != word(mode, writer, r, i);
	}
	return wrong;
}

int main(int argc, char **argv) {
	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &ranks);
	MPI_File_set_errhandler(MPI_FILE_NULL, MPI_ERRORS_ARE_FATAL);
	MPI_Info hints;
	MPI_Info_create(&hints);
	MPI_Info_set(hints, "cb_config_list", "*:*"); /* every rank aggregates, as if on its own host */
	for (int mode = 0; mode < MODES; mode++) {
		char path[4096];
		snprintf(path, sizeof path, "%s/mode%d", argv[1 + rank % (argc - 1)], mode);
		MPI_File f;
		MPI_File_open(MPI_COMM_WORLD, path, MPI_MODE_CREATE | MPI_MODE_RDWR, hints, &f);
		MPI_File_set_atomicity(f, mode == ATOMIC);
		write_records(f, mode);
		if (mode != ATOMIC)
			MPI_File_sync(f);
		MPI_Barrier(MPI_COMM_WORLD);
		if (mode != ATOMIC)
			MPI_File_sync(f);
		int wrong = wrong_words(f, mode, (rank + 1) % ranks);
		MPI_Offset size;
		MPI_File_get_size(f, &size);
		if (wrong || size != ranks * (MPI_Offset)sizeof data) {
			fprintf(stderr, "%s: %d wrong words, size %lld\n", path, wrong, (long long)size);
			MPI_Abort(MPI_COMM_WORLD, 1);
		}
		MPI_File_close(&f);
	}
	printf("rank %d of %d verified\n", rank, ranks);
	return MPI_Finalize();
}
