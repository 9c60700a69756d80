//! Reads the text in images with the program `tesseract`.

use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Instant;

use nexus_kernel::{Error, Result};

use crate::{PAGE_BREAK, TEXT_BYTES_MAX, check_length, end_paragraph, omitted, pdf};

/// Each language makes recognition slower.
const LANGUAGES_MAX: usize = 5;
/// The languages that are chosen first if more than [`LANGUAGES_MAX`] are installed.
const PREFERRED: [&str; LANGUAGES_MAX] = ["eng", "spa", "fra", "deu", "chi_sim"];
/// A line with a lower mean confidence, in percent, is noise or in another script.
const CONFIDENCE_MIN: f32 = 40.0;

/// Returns whether a file that begins with `head` is an image that OCR can read: PNG, JPEG,
/// JPEG 2000, TIFF, GIF, WebP or BMP.
#[must_use]
pub fn is_image(head: &[u8]) -> bool {
    let has = |at: usize, bytes: &[u8]| head.get(at..).is_some_and(|rest| rest.starts_with(bytes));
    has(0, b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR")
        || has(0, b"\xff\xd8\xff")
        || has(0, b"\0\0\0\x0cjP  \r\n\x87\n")
        || has(0, b"II*\0")
        || has(0, b"MM\0*")
        || has(0, b"GIF87a")
        || has(0, b"GIF89a")
        || has(0, b"RIFF") && has(8, b"WEBP")
        || has(0, b"BM") && has(6, &[0; 4]) && has(15, &[0; 3])
}

/// Returns whether a character belongs to a script that has no spaces between words.
pub(crate) fn is_unspaced(character: char) -> bool {
    matches!(character, '\u{e00}'..='\u{eff}' | '\u{2e80}'..='\u{9fff}' | '\u{ff00}'..='\u{ff9f}')
}

pub(crate) fn missing() -> Error {
    Error::invalid(
        "the file is a scan or has no text that can be decoded, so it needs OCR; install \
         tesseract on the node and restart the node",
    )
}

/// An installation of tesseract.
#[derive(Clone, Debug)]
pub struct Tesseract {
    /// The absolute path of the program.
    pub program: PathBuf,
    /// The folder with the language models.
    pub data: PathBuf,
    /// The languages to recognise, such as `eng+deu`.
    pub languages: String,
}

pub(crate) struct Recognised {
    pub pages: Vec<String>,
    /// Whether tesseract was stopped before it had read all pages.
    pub is_late: bool,
}

impl Tesseract {
    /// Asks `program` for its languages, and chooses among them.
    ///
    /// # Errors
    ///
    /// If the program cannot be run, is older than version 5 or has no languages.
    pub fn at(program: PathBuf) -> io::Result<Self> {
        let listing = Command::new(&program).arg("--list-langs").output()?.stdout;
        let listing = String::from_utf8_lossy(&listing);
        let mut languages: Vec<_> = listing.lines().skip(1).collect();
        languages.retain(|name| !matches!(*name, "osd" | "equ" | "snum"));
        languages.sort_by_key(|name| PREFERRED.iter().take_while(|first| *first != name).count());
        languages.truncate(LANGUAGES_MAX);
        let data = listing.split('"').nth(1).filter(|_| !languages.is_empty());
        let data =
            data.ok_or_else(|| io::Error::other("install tesseract 5 or later, with a language"))?;
        Ok(Self {
            program,
            data: data.into(),
            languages: languages.join("+"),
        })
    }

    /// Extracts the text of a PDF or an [image](is_image), as [`text`](crate::text) does, but with
    /// OCR. The text of an image that shows no words is empty.
    ///
    /// # Errors
    ///
    /// As for [`text`](crate::text).
    pub fn text(&self, bytes: &[u8]) -> Result<String> {
        pdf::read(bytes, Some(self), Instant::now() + pdf::TIME_MAX)
    }

    pub(crate) fn image(&self, bytes: &[u8], deadline: Instant) -> Result<String> {
        let mut read = self.recognise(bytes, deadline).map_err(|cause| {
            Error::invalid("the image is damaged, truncated or too large for OCR; save it again, or make it smaller")
                .with("cause", cause)
        })?;
        if read.is_late {
            read.pages.push(omitted(pdf::LATE) + "\n");
        }
        let end = if read.pages.len() > 1 { PAGE_BREAK } else { "" };
        let text = read.pages.join(PAGE_BREAK) + end;
        check_length(&text)?;
        Ok(text)
    }

    /// Runs tesseract on an image until `deadline`. The caller must know that the bytes are an
    /// image, because tesseract takes other input for a list of files.
    pub(crate) fn recognise(&self, image: &[u8], deadline: Instant) -> io::Result<Recognised> {
        // Mode 1 also detects the orientation of the page.
        let mode = if self.data.join("osd.traineddata").exists() {
            "1"
        } else {
            "3"
        };
        let mut child = Command::new(&self.program)
            .args(["stdin", "stdout", "-l", &self.languages, "--psm", mode])
            .args(["-c", "tessedit_create_tsv=1"])
            .env("TESSDATA_PREFIX", &self.data)
            .env("OMP_THREAD_LIMIT", "1")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (mut input, output) = pipes.expect("stdin and stdout are piped");
        let (mut table, (finished, finishing)) = (Vec::new(), mpsc::channel());
        let is_late = std::thread::scope(|scope| {
            scope.spawn(|| {
                // The exit status reports a tesseract that has died, so errors are ignored here.
                let _ = input.write_all(image);
                drop(input);
                let _ = output.take(TEXT_BYTES_MAX as u64).read_to_end(&mut table);
                let _ = finished.send(());
            });
            match finishing.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(()) => Ok(false),
                Err(_) => child.kill().map(|()| true),
            }
        })?;
        let (status, pages) = (child.wait()?, pages(&String::from_utf8_lossy(&table)));
        match is_late || status.success() && !pages.is_empty() {
            true => Ok(Recognised { pages, is_late }),
            false => Err(io::Error::other(format!("tesseract ended with {status}"))),
        }
    }
}

/// A row of tesseract's output. The columns are the level, the numbers of the page, block,
/// paragraph, line and word, four for the position, the confidence and the text.
type Row<'t> = [&'t str; 12];

fn pages(table: &str) -> Vec<String> {
    let rows: Vec<Row<'_>> = (table.lines().skip(1))
        .filter_map(|row| row.split('\t').collect::<Vec<_>>().try_into().ok())
        .collect();
    rows.chunk_by(|a, b| a[1] == b[1]).map(page).collect()
}

fn page(rows: &[Row<'_>]) -> String {
    let words: Vec<_> = rows
        .iter()
        .filter(|row| !row[11].trim().is_empty())
        .collect();
    let (mut text, mut has_doubts) = (String::new(), false);
    for paragraph in words.chunk_by(|a, b| a[2..4] == b[2..4]) {
        for line in paragraph.chunk_by(|a, b| a[4] == b[4]) {
            let confidence: f32 = line
                .iter()
                .filter_map(|word| word[10].parse::<f32>().ok())
                .sum();
            if confidence < CONFIDENCE_MIN * line.len() as f32 {
                has_doubts = true;
                continue;
            }
            for (at, [.., word]) in line.iter().enumerate() {
                if at > 0 && !(text.ends_with(is_unspaced) && word.starts_with(is_unspaced)) {
                    text.push(' ');
                }
                text += word;
            }
            text.push('\n');
        }
        end_paragraph(&mut text);
    }
    if has_doubts && !text.is_empty() {
        text += &omitted("lines that OCR could not recognise");
        end_paragraph(&mut text);
    }
    text
}
