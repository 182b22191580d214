//! Controls this process's resident memory: allocator settings and memory locking.

use rustix::{
    io::Errno,
    mm::{Advice, MlockAllFlags, madvise, mlockall},
};
use std::{ffi::c_void, hint::black_box, io, ptr};

/// The kernel maps 64 kB around each page fault, but never across the end of a mapping. All
/// processes share one binary, so without splitting each function would pull in fifteen pages of
/// unrelated code.
const CHUNK_BYTES: usize = 8 << 10;
/// Spare heap that is pre-faulted at startup and never released.
const HEAP_BYTES: usize = 256 << 10;
/// Spare heap for each additional thread.
const THREAD_HEAP_BYTES: usize = 64 << 10;
/// Stack that is pre-faulted at startup.
const STACK_BYTES: usize = 64 << 10;
/// Larger allocations get their own mapping, which is unmapped on free. This is glibc's maximum
/// (`HEAP_MAX_SIZE / 2`).
#[cfg(target_env = "gnu")]
const MMAP_THRESHOLD_BYTES: libc::c_int = 32 << 20;
/// Free heap kept for reuse. It equals glibc's initial value, but setting it stops glibc from
/// raising it dynamically (mallopt(3)).
#[cfg(target_env = "gnu")]
const TRIM_THRESHOLD_BYTES: libc::c_int = 128 << 10;
/// Releasing free pages takes a system call for each gap, while no thread can allocate. With more
/// memory in use, that can take seconds.
#[cfg(target_env = "gnu")]
const MAX_RELEASED_HEAP_BYTES: usize = 128 << 20;
/// With larger pages `madvise` rejects the unaligned ranges, and the kernel's defaults apply.
const PAGE_BYTES: usize = 4096;

/// Drops the binary's resident pages. Pages that are still needed fault back in.
pub fn drop_program_pages() {
    for segment in program_segments() {
        // Best effort: extra resident memory is harmless.
        let _ = segment.drop_pages();
    }
}

/// Splits the binary's mappings so that it is paged in in small chunks. Each chunk costs 200 bytes
/// of kernel memory and slows down `fork`, so avoid this in a process that spawns often.
pub fn split_program_mappings() {
    for segment in program_segments() {
        let _ = segment.split();
    }
}

/// Makes the allocator return free memory to the kernel. By default glibc has one arena per thread
/// and retains more after large frees, which doubled the memory of a worker with thousands of
/// servers. Call this before starting any thread.
pub fn configure_allocator() {
    #[cfg(target_env = "gnu")]
    // SAFETY: changes allocator settings before any other thread exists.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
        libc::mallopt(libc::M_TRIM_THRESHOLD, TRIM_THRESHOLD_BYTES);
    }
}

/// Returns the free pages inside the heap to the kernel, unless very much of it is in use. By
/// itself glibc only shrinks the heap's end.
pub fn release_free_pages() {
    #[cfg(target_env = "gnu")]
    // SAFETY: both calls take the allocator's lock, and touch only free memory.
    unsafe {
        if libc::mallinfo2().uordblks <= MAX_RELEASED_HEAP_BYTES {
            libc::malloc_trim(0);
        }
    }
}

/// Locks current and future pages as they are touched, and pre-faults spare heap and stack.
///
/// # Errors
/// Locking is not permitted or exceeds a limit.
pub fn lock() -> io::Result<()> {
    let all = MlockAllFlags::CURRENT | MlockAllFlags::FUTURE;
    match mlockall(all | MlockAllFlags::ONFAULT) {
        // Kernels before 4.4 lack `MCL_ONFAULT`.
        Err(Errno::INVAL) => mlockall(all)?,
        result => result?,
    }
    keep_heap();
    touch_stack();
    Ok(())
}

/// Pre-faults spare heap and stack for the calling thread.
pub fn prefault_thread() {
    touch_heap(THREAD_HEAP_BYTES);
    touch_stack();
}

/// The number of minor and major page faults of this process.
pub fn page_faults() -> u64 {
    let mut usage = std::mem::MaybeUninit::<libc::rusage>::zeroed();
    // SAFETY: the pointer refers to a live `rusage`, for which all zeros is a valid value.
    let usage = unsafe {
        libc::getrusage(libc::RUSAGE_SELF, usage.as_mut_ptr());
        usage.assume_init()
    };
    u64::try_from(usage.ru_minflt.saturating_add(usage.ru_majflt)).unwrap_or(0)
}

/// A read-only, file-backed segment of the binary or a library: code and constants.
struct MappedSegment {
    begin: usize,
    bytes: usize,
}

impl MappedSegment {
    fn at(&self, offset: usize) -> *mut c_void {
        ptr::without_provenance_mut(self.begin + offset)
    }

    fn split(&self) -> io::Result<()> {
        for offset in (0..self.bytes).step_by(2 * CHUNK_BYTES) {
            let bytes = CHUNK_BYTES.min(self.bytes - offset);
            // Adjacent mappings with different flags are not merged. `MADV_DONTDUMP` has no other
            // effect, since the agent never dumps core. SAFETY: whole pages of this program's own
            // mapping, whose contents do not change.
            unsafe { madvise(self.at(offset), bytes, Advice::LinuxDontDump)? };
        }
        Ok(())
    }

    fn drop_pages(&self) -> io::Result<()> {
        // SAFETY: the segment is read-only and has no relocations, so its pages are re-read from
        // the file unchanged.
        unsafe { madvise(self.at(0), self.bytes, Advice::LinuxDontNeed)? };
        Ok(())
    }
}

fn program_segments() -> Vec<MappedSegment> {
    unsafe extern "C" fn add(
        info: *mut libc::dl_phdr_info,
        _size: usize,
        segments: *mut c_void,
    ) -> libc::c_int {
        // SAFETY: both pointers are valid during the call (dl_iterate_phdr(3)); the second is the
        // vector passed below.
        let (info, segments) = unsafe { (&*info, &mut *segments.cast::<Vec<MappedSegment>>()) };
        // SAFETY: the loader provides `dlpi_phnum` headers.
        let headers = unsafe { std::slice::from_raw_parts(info.dlpi_phdr, info.dlpi_phnum.into()) };
        for header in headers
            .iter()
            .filter(|header| header.p_type == libc::PT_LOAD && header.p_flags & libc::PF_W == 0)
        {
            // The load offset wraps for an object mapped below its link address, as the vDSO can
            // be.
            let begin = info.dlpi_addr.wrapping_add(header.p_vaddr) as usize;
            let aligned = begin.next_multiple_of(PAGE_BYTES);
            let bytes = (header.p_memsz as usize).saturating_sub(aligned - begin);
            segments.push(MappedSegment { begin: aligned, bytes: bytes / PAGE_BYTES * PAGE_BYTES });
        }
        0
    }
    let mut segments = Vec::new();
    // SAFETY: the callback gets the pointer type it expects, and has exclusive access to the
    // vector.
    unsafe { libc::dl_iterate_phdr(Some(add), (&raw mut segments).cast()) };
    segments
}

/// Stops the allocator from releasing memory, which might have to be faulted back in at a bad time.
fn keep_heap() {
    #[cfg(target_env = "gnu")]
    // SAFETY: changes allocator settings before any other thread exists.
    unsafe {
        libc::mallopt(libc::M_TRIM_THRESHOLD, libc::c_int::MAX);
        libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES);
    }
    touch_heap(HEAP_BYTES);
}

fn touch_heap(bytes: usize) {
    let mut heap = vec![0_u8; bytes];
    heap.iter_mut().step_by(PAGE_BYTES).for_each(|byte| *byte = black_box(1));
    black_box(&heap);
}

#[inline(never)]
fn touch_stack() {
    let mut stack = [0_u8; STACK_BYTES];
    stack.iter_mut().step_by(PAGE_BYTES).for_each(|byte| *byte = black_box(1));
    black_box(&stack);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::test_process::run_alone;

    /// Resident size of the program's segments.
    fn program_kb() -> u64 {
        let segments = program_segments();
        let mut inside = false;
        let mut sum = 0;
        for line in std::fs::read_to_string("/proc/self/smaps").unwrap().lines() {
            if let Some(begin) =
                line.split_once('-').and_then(|(begin, _)| usize::from_str_radix(begin, 16).ok())
            {
                inside = segments
                    .iter()
                    .any(|segment| (segment.begin..segment.begin + segment.bytes).contains(&begin));
            } else if let Some(size) = line.strip_prefix("Rss:").filter(|_| inside) {
                sum += size.trim_end_matches("kB").trim().parse::<u64>().unwrap();
            }
        }
        sum
    }

    #[test]
    fn dropping_program_pages_lowers_rss() {
        // Needs its own process: concurrent tests would fault the pages back in.
        run_alone(assert_pages_are_dropped);
    }

    fn assert_pages_are_dropped() {
        // Touch every page, so that there is something to drop.
        for segment in program_segments() {
            // SAFETY: the segment is mapped and readable.
            let bytes =
                unsafe { std::slice::from_raw_parts(segment.at(0).cast::<u8>(), segment.bytes) };
            black_box(
                bytes.iter().step_by(PAGE_BYTES).fold(0_u8, |sum, byte| sum.wrapping_add(*byte)),
            );
        }
        let before = program_kb();
        split_program_mappings();
        drop_program_pages();
        let after = program_kb();
        assert!(after < before, "{before} kB before, {after} kB after");
        assert_eq!("1 2 3".split(' ').map(|word| word.parse::<u32>().unwrap()).sum::<u32>(), 6);
    }

    #[test]
    #[cfg(target_env = "gnu")]
    fn large_heap_is_released_once_mostly_free() {
        run_alone(|| {
            let resident_pages = || -> usize {
                let statm = std::fs::read_to_string("/proc/self/statm").unwrap();
                statm.split(' ').nth(1).unwrap().parse().unwrap()
            };
            let count = 2 * MAX_RELEASED_HEAP_BYTES / CHUNK_BYTES;
            let chunks: Vec<Vec<u8>> = (0..count).map(|_| vec![1; CHUNK_BYTES]).collect();
            let full = resident_pages();
            // The chunks that stay keep glibc from shrinking the heap.
            let kept: Vec<Vec<u8>> = chunks.into_iter().rev().step_by(100).collect();
            release_free_pages();
            assert!(resident_pages() < full / 2);
            black_box(kept);
        });
    }

    #[test]
    fn page_faults_are_counted() {
        // Above malloc's largest mmap threshold (32 MiB), so these are fresh, untouched pages.
        let mut memory = vec![0_u8; 64 << 20];
        let before = page_faults();
        memory.iter_mut().step_by(PAGE_BYTES).for_each(|byte| *byte = black_box(1));
        assert!(page_faults() >= before + 2, "64 MiB were touched");
        black_box(&memory);
    }
}
