/* Moves the code of other commands and of optional features away from that of reads and writes. tests/release.sh uses this script.
 *
 * The kernel maps 64 KiB of an executable around each page that a program touches, so code that a member never runs counts toward its
 * RSS wherever it lies between code that it does run. Each function has a section whose name includes its crate and its module.
 * The linker keeps the order of these lines. A pattern that matches nothing is harmless. */
SECTIONS {
  .text.rare : {
    *(.text.*outrigger_cli*args*)
    *(.text.*outrigger_cli*)
    *(.text.*outrigger_connect*)
    *(.text.*outrigger_transfer*)
    *(.text.*outrigger_wrapper*)
    *(.text.*outrigger_migrate*)
    *(.text.*outrigger_files*)
    *(.text.*outrigger_capture*)
    *(.text.*outrigger_mirror*)
    *(.text.*outrigger_gate*)
    *(.text.*outrigger_replicator*)
    *(.text.*outrigger_seccomp*)
    *(.text.*lz4_flex*)
    *(.text.*netlink_packet*)
    *(.text.*globset*)
    *(.text.*outrigger_backup*)
    *(.text.*outrigger_restore*)
    *(.text.*outrigger_etcd_file*)
    *(.text.*outrigger_bolt*)
    *(.text.*object_store*)
    *(.text.*quick_xml*)
    *(.text.*rustls*)
    *(.text.*webpki*)
    *(.text.*rcgen*)
    *(.text.*yasna*)
    *(.text.*outrigger_tls*)
    *(.text.*prost_reflect*)
    *(.text.*tonic_reflection*)
    *(.text.*serde_yaml*)
    *(.text.*unsafe_libyaml*)
    *(.text.*hickory*)
    *(.text.*moka*)
    *(.text.*regex_*)
    *(.text.*chrono*)
    *(.text.*fmt..Debug*)
    *(.text.*fmt..Display*)
  }
} INSERT AFTER .text;
