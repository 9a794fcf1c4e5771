// Preloaded into nodes whose data is in memory, it gives each a disk of its own on which every sync takes a millisecond.
#include <unistd.h>

int fdatasync(int file) {
    (void)file;
    usleep(1000);
    return 0;
}

int fsync(int file) { return fdatasync(file); }
